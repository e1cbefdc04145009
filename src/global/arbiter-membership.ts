import { hashText, rendezvousWeight } from "../kernel/hash.ts";
import { compareText, type NodeId } from "../kernel/ids.ts";
import type { NameContext } from "./context.ts";
import { RETRY_MS } from "./limits.ts";
import type { ArbiterMembershipMessage } from "./messages.ts";

type ArbiterStatus = "joining" | "active" | "leaving";

/** State of the join and leave handshakes with one peer in this scope. */
interface Peer {
  readonly id: NodeId;
  readonly hash: number;
  /** A joining peer may not yet know the names granted without it, so it is never the only arbiter asked. */
  status: ArbiterStatus;
  /** The view in which the peer joined or began to leave. Claims from older views do not take that into account. */
  view: number;
  /** Session of the peer's `joinAsk`, to be acknowledged once the claims from older views have ended. */
  joinAckDue: number | undefined;
  /** Session of the last `joinAsk` that this node acknowledged. Messages about earlier sessions are stale. */
  ackedSession: number | undefined;
  /** Session of the first `joinAsk` sent to the peer since it came up. */
  readonly firstSession: number;
  leaveAckDue: boolean;
  /** The log position in the peer's `joinAck`. By then, none of its open claims bypassed this node. */
  joinAckPosition: number | undefined;
  /** True once this node has sent `active` to the peer. */
  activeSent: boolean;
  askedAtMs: number;
  leaveAckPosition: number | undefined;
  leaveSynced: boolean;
  /** Log positions that the leaving peer asked this node to apply and confirm. */
  leaveSyncPositions: readonly { readonly node: NodeId; readonly position: number }[] | undefined;
}

/**
 * Tracks which nodes can be arbiters while nodes join and leave. Each node picks a name's arbiter by rendezvous hashing over the
 * nodes it knows, but nodes learn of a join or leave at different times. Therefore:
 *
 * 1. A new node is asked as soon as it is known, but not alone: every node down to the first active one must grant.
 * 2. A peer acknowledges the new node, with its own log position, once none of its open claims bypasses the new node.
 * 3. With all acknowledgements and those logs applied, the new node knows every name granted without it, and becomes active.
 *
 * Leaving is the reverse: once all peers have acknowledged, the leaving node tells them how far to apply the logs first.
 */
export class ArbiterMembership {
  readonly #context: NameContext;
  readonly #oldestOpenView: () => number;
  readonly #peers = new Map<NodeId, Peer>();
  /** Nodes that a peer knows but this node has not met yet, each mapped to the peer that reported it. */
  readonly #unknown = new Map<NodeId, NodeId>();
  readonly #selfHash: number;
  #view = 0;
  #session = 0;
  #leaving = false;
  #syncSentAtMs = Number.NEGATIVE_INFINITY;
  /** True while a handshake message is still to be sent. Usually false, which lets `review` return at once. */
  #needsReview = false;

  /** @param oldestOpenView returns the oldest view of this node's open claims, or Infinity if there are none */
  constructor(context: NameContext, oldestOpenView: () => number) {
    this.#context = context;
    this.#oldestOpenView = oldestOpenView;
    this.#selfHash = hashText(context.node.self);
  }

  /** Version of the arbiter set. Increases whenever a node joins or begins to leave. */
  get view(): number {
    return this.#view;
  }

  get peers(): IterableIterator<NodeId> {
    return this.#peers.keys();
  }

  has(node: NodeId): boolean {
    return this.#peers.has(node);
  }

  /** True if the peer has reported that it knows every name that was granted without it. */
  isActive(node: NodeId): boolean {
    return this.#peers.get(node)?.status === "active";
  }

  /** True once all unsuspected peers have acknowledged this node, and their logs are applied up to the acknowledged positions. */
  get joined(): boolean {
    for (const [unknown] of this.#unknown) {
      if (!this.#peers.has(unknown) && !this.#context.node.isGone(unknown)) return false;
    }
    for (const peer of this.#peers.values()) {
      if (this.#context.node.isSuspect(peer.id)) continue;
      if (peer.joinAckPosition === undefined || !this.#context.log.isSynced(peer.id)) return false;
      if (this.#context.log.positionOf(peer.id) < peer.joinAckPosition) return false;
    }
    return true;
  }

  /** Returns the peers that this node's join or leave is still waiting for. */
  waitingFor(): readonly NodeId[] {
    const waiting = [...this.#peers.values()].filter((peer) =>
      this.#leaving
        ? !peer.leaveSynced
        : peer.joinAckPosition === undefined || this.#context.log.positionOf(peer.id) < peer.joinAckPosition,
    );
    return waiting.map((peer) => peer.id);
  }

  get leaving(): boolean {
    return this.#leaving;
  }

  get left(): boolean {
    if (!this.#leaving) return false;
    for (const peer of this.#peers.values()) {
      if (!peer.leaveSynced && !this.#context.node.isSuspect(peer.id)) return false;
    }
    return true;
  }

  /**
   * Returns a name's arbiters in the order to ask them, down to the first that is neither joining nor leaving. All nodes sort by
   * the same weight, so claimers with different views of the membership still share an arbiter.
   */
  arbitersOf(name: string, skipped: ReadonlySet<NodeId>): readonly NodeId[] {
    const nameHash = hashText(name);
    if (skipped.size === 0 && this.#everyoneIsActive()) return [this.#highestWeightNode(nameHash)];
    const candidates: { id: NodeId; weight: number; active: boolean }[] = [
      {
        id: this.#context.node.self,
        weight: rendezvousWeight(nameHash, this.#selfHash),
        active: !this.#leaving,
      },
    ];
    let best = candidates[0];
    if (best?.active === false) best = undefined;
    for (const peer of this.#peers.values()) {
      if (skipped.has(peer.id)) continue;
      const weight = rendezvousWeight(nameHash, peer.hash);
      const active = peer.status === "active";
      const candidate = { id: peer.id, weight, active };
      if (active && (best === undefined || precedes(candidate, best))) best = candidate;
      candidates.push(candidate);
    }
    const last = best;
    return candidates
      .filter((candidate) => last === undefined || candidate === last || precedes(candidate, last))
      .sort((left, right) => right.weight - left.weight || compareText(left.id, right.id))
      .map((candidate) => candidate.id);
  }

  /** True if no node is joining or leaving. This is the usual case, in which a name has a single arbiter. */
  #everyoneIsActive(): boolean {
    if (this.#leaving) return false;
    for (const peer of this.#peers.values()) {
      if (peer.status !== "active") return false;
    }
    return true;
  }

  #highestWeightNode(nameHash: number): NodeId {
    let heaviest = this.#context.node.self;
    let maxWeight = rendezvousWeight(nameHash, this.#selfHash);
    for (const peer of this.#peers.values()) {
      const weight = rendezvousWeight(nameHash, peer.hash);
      if (weight < maxWeight || (weight === maxWeight && peer.id > heaviest)) continue;
      heaviest = peer.id;
      maxWeight = weight;
    }
    return heaviest;
  }

  /** Starts the join handshake with a new or returning peer, and discards any earlier state for it. */
  peerUp(node: NodeId, nowMs: number): void {
    this.#view += 1;
    this.#needsReview = true;
    this.#unknown.delete(node);
    const peer: Peer = {
      id: node,
      hash: hashText(node),
      status: "joining",
      view: this.#view,
      joinAckDue: undefined,
      ackedSession: undefined,
      firstSession: this.#session + 1,
      leaveAckDue: false,
      joinAckPosition: undefined,
      activeSent: false,
      askedAtMs: nowMs,
      leaveAckPosition: undefined,
      leaveSynced: false,
      leaveSyncPositions: undefined,
    };
    this.#peers.set(node, peer);
    this.#sendJoinAsk(peer, nowMs);
    if (this.#leaving) this.#context.send(node, { kind: "leaving", scope: this.#context.log.scope });
  }

  peerDown(node: NodeId): void {
    this.#peers.delete(node);
    for (const [unknown, namedBy] of this.#unknown) {
      if (namedBy === node || unknown === node) this.#unknown.delete(unknown);
    }
    this.review();
  }

  /** Forces a review, because joins and leaves do not wait for suspected peers. */
  suspicionChanged(): void {
    this.#needsReview = true;
  }

  leave(nowMs: number): void {
    if (this.#leaving) return;
    this.#leaving = true;
    this.#needsReview = true;
    this.#view += 1;
    for (const peer of this.#peers.values()) {
      peer.askedAtMs = nowMs;
      this.#context.send(peer.id, { kind: "leaving", scope: this.#context.log.scope });
    }
  }

  message(from: NodeId, message: ArbiterMembershipMessage, nowMs: number): void {
    const peer = this.#peers.get(from);
    if (peer === undefined) return;
    this.#needsReview = true;
    const { scope } = this.#context.log;
    switch (message.kind) {
      case "joinAsk":
        peer.joinAckDue = message.session;
        break;
      case "joinAck":
        this.#onJoinAck(peer, message);
        break;
      case "active":
        if (peer.ackedSession === undefined || message.session < peer.ackedSession) return;
        if (peer.status === "joining") peer.status = "active";
        break;
      case "activeAsk":
        if (peer.activeSent && this.joined)
          this.#context.send(from, { kind: "active", scope, session: message.session });
        break;
      case "leaving":
        if (peer.status !== "leaving") {
          peer.status = "leaving";
          this.#view += 1;
          peer.view = this.#view;
        }
        peer.leaveAckDue = true;
        break;
      case "leaveAck":
        peer.leaveAckPosition = message.position;
        this.#sendLeaveSync(nowMs);
        break;
      case "leaveSync":
        peer.leaveSyncPositions = message.positions;
        break;
      case "leaveSynced":
        peer.leaveSynced = true;
        break;
    }
    this.review();
  }

  /** Sends the acknowledgements that open claims and log positions now allow. Called whenever either may have changed. */
  review(): void {
    if (!this.#needsReview) return;
    this.#sendDueAcks();
    if (this.joined) this.#announceActive();
    this.#needsReview = false;
    for (const peer of this.#peers.values()) {
      if (
        peer.joinAckDue !== undefined ||
        peer.leaveAckDue ||
        peer.leaveSyncPositions !== undefined ||
        !peer.activeSent
      )
        this.#needsReview = true;
    }
  }

  #sendDueAcks(): void {
    const oldest = this.#oldestOpenView();
    const { scope } = this.#context.log;
    const { self } = this.#context.node;
    for (const peer of this.#peers.values()) {
      if (oldest >= peer.view) {
        const position = this.#context.log.positionOf(self);
        if (peer.joinAckDue !== undefined) {
          const others = [...this.#peers.values()].filter(
            (other) => other !== peer && !this.#context.node.isSuspect(other.id),
          );
          const peers = others.filter((other) => other.status !== "leaving").map((other) => other.id);
          this.#context.send(peer.id, { kind: "joinAck", scope, session: peer.joinAckDue, position, peers });
          peer.ackedSession = peer.joinAckDue;
          peer.joinAckDue = undefined;
        }
        if (peer.leaveAckDue) {
          this.#context.send(peer.id, { kind: "leaveAck", scope, position });
          peer.leaveAckDue = false;
        }
      }
      const wants = peer.leaveSyncPositions;
      if (
        wants?.every(
          ({ node, position }) => !this.has(node) || this.#context.log.positionOf(node) >= position,
        )
      ) {
        this.#context.send(peer.id, { kind: "leaveSynced", scope });
        peer.leaveSyncPositions = undefined;
      }
    }
  }

  #announceActive(): void {
    for (const peer of this.#peers.values()) {
      if (peer.activeSent || peer.joinAckPosition === undefined) continue;
      peer.activeSent = true;
      this.#context.send(peer.id, { kind: "active", scope: this.#context.log.scope, session: this.#session });
    }
  }

  tick(nowMs: number): void {
    for (const peer of this.#peers.values()) {
      if (nowMs - peer.askedAtMs < RETRY_MS) continue;
      peer.askedAtMs = nowMs;
      if (peer.joinAckPosition === undefined || this.#reportedUnknownNode(peer.id))
        this.#sendJoinAsk(peer, nowMs);
      if (peer.status === "joining") {
        this.#context.send(peer.id, {
          kind: "activeAsk",
          scope: this.#context.log.scope,
          // The reply echoes this number, and is compared with the peer's sessions, not with this node's.
          session: peer.ackedSession ?? 0,
        });
      }
      if (this.#leaving && peer.leaveAckPosition === undefined) {
        this.#context.send(peer.id, { kind: "leaving", scope: this.#context.log.scope });
      }
    }
    if (this.#leaving) this.#sendLeaveSync(nowMs);
    this.review();
  }

  #reportedUnknownNode(node: NodeId): boolean {
    for (const namedBy of this.#unknown.values()) {
      if (namedBy === node) return true;
    }
    return false;
  }

  #sendJoinAsk(peer: Peer, nowMs: number): void {
    this.#session += 1;
    peer.askedAtMs = nowMs;
    this.#context.send(peer.id, { kind: "joinAsk", scope: this.#context.log.scope, session: this.#session });
  }

  #onJoinAck(peer: Peer, message: Extract<ArbiterMembershipMessage, { kind: "joinAck" }>): void {
    if (message.session < peer.firstSession) return;
    peer.joinAckPosition ??= message.position;
    for (const [unknown, namedBy] of this.#unknown) {
      if (namedBy === peer.id) this.#unknown.delete(unknown);
    }
    for (const node of message.peers) {
      if (node !== this.#context.node.self && !this.#peers.has(node) && !this.#context.node.isGone(node))
        this.#unknown.set(node, peer.id);
    }
  }

  /** Sends `leaveSync` once all peers have acknowledged the leave, and resends it every `RETRY_MS` until each has caught up. */
  #sendLeaveSync(nowMs: number): void {
    if (nowMs - this.#syncSentAtMs < RETRY_MS) return;
    const acked: { node: NodeId; position: number }[] = [];
    for (const peer of this.#peers.values()) {
      if (peer.leaveAckPosition !== undefined) acked.push({ node: peer.id, position: peer.leaveAckPosition });
      else if (!this.#context.node.isSuspect(peer.id)) return;
    }
    this.#syncSentAtMs = nowMs;
    for (const peer of this.#peers.values()) {
      if (peer.leaveSynced) continue;
      peer.askedAtMs = nowMs;
      this.#context.send(peer.id, { kind: "leaveSync", scope: this.#context.log.scope, positions: acked });
    }
  }
}

function precedes(left: { id: NodeId; weight: number }, right: { id: NodeId; weight: number }): boolean {
  return left.weight > right.weight || (left.weight === right.weight && left.id < right.id);
}
