import { hashNumber, hashText, rendezvousWeight } from "../kernel/hash.ts";
import type { NodeId } from "../kernel/ids.ts";
import { retryDelayMs } from "../kernel/retry-delay.ts";
import type { NameContext } from "./context.ts";
import { MAX_POSITIONS_WITHOUT_DIGEST } from "./limits.ts";

export interface LogPosition {
  readonly node: NodeId;
  readonly position: number;
}

/** What the handover needs to know about a peer. */
interface Successor {
  readonly id: NodeId;
  readonly status: "joining" | "active" | "leaving";
  /** True if the peer has asked this node for a name. Only such peers' logs can contain names that this node granted. */
  readonly hasClaimed: boolean;
  /** False for released versions that would ignore a digest. */
  readonly readsDigests: boolean;
}

/** A peer that has not confirmed the handover yet. */
interface Unconfirmed {
  readonly peer: Successor;
  /** When the current request, `leaving` or `leaveSync`, was last sent. Undefined if `leaveSync` is due but not sent yet. */
  askedAtMs: number | undefined;
  retries: number;
  wantsList: boolean;
}

/**
 * The leaving node's side of a leave. It collects each peer's log position, and then has all peers apply the logs that contain
 * its grants. A long list of positions for every peer would cost O(n²) bytes, so peers first get a digest, which is enough unless
 * logs are being written.
 */
export class ArbiterHandover {
  readonly #context: NameContext;
  readonly #unacked = new Set<NodeId>();
  readonly #acked = new Map<NodeId, { readonly peer: Successor; readonly position: number }>();
  readonly #unconfirmed = new Map<NodeId, Unconfirmed>();

  constructor(context: NameContext) {
    this.#context = context;
  }

  get isComplete(): boolean {
    return this.#areSuspected(this.#unconfirmed.keys());
  }

  waitingFor(): readonly NodeId[] {
    return [...this.#unconfirmed.keys()];
  }

  /** Announces the leave to a peer, and discards its earlier replies. */
  add(peer: Successor, nowMs: number): void {
    this.#acked.delete(peer.id);
    this.#unacked.add(peer.id);
    this.#unconfirmed.set(peer.id, { peer, askedAtMs: nowMs, retries: 0, wantsList: false });
    this.#context.send(peer.id, { kind: "leaving", scope: this.#context.log.scope });
  }

  remove(node: NodeId): void {
    this.#unacked.delete(node);
    this.#acked.delete(node);
    this.#unconfirmed.delete(node);
  }

  acknowledged(peer: Successor, position: number, wantsList: boolean, nowMs: number): void {
    const isFirst = !wantsList && this.#unacked.delete(peer.id);
    if (isFirst) this.#acked.set(peer.id, { peer, position });
    const state = this.#unconfirmed.get(peer.id);
    if (state === undefined || this.#unacked.has(peer.id)) return;
    if (!isFirst && (!wantsList || state.wantsList)) return;
    state.askedAtMs = undefined;
    state.retries = 0;
    state.wantsList = wantsList;
    if (this.#areSuspected(this.#unacked))
      this.#askDue(isFirst ? this.#unconfirmed.values() : [state], nowMs);
  }

  confirmed(node: NodeId): void {
    if (!this.#unacked.has(node)) this.#unconfirmed.delete(node);
  }

  tick(nowMs: number): void {
    this.#askDue(this.#unconfirmed.values(), nowMs);
  }

  #askDue(states: Iterable<Unconfirmed>, nowMs: number): void {
    const { log, node } = this.#context;
    const maySync = this.#areSuspected(this.#unacked);
    let requests: ReturnType<typeof syncRequests> | undefined;
    for (const state of states) {
      const { peer, askedAtMs } = state;
      const hasAcked = !this.#unacked.has(peer.id);
      if (hasAcked && !maySync) continue;
      if (askedAtMs !== undefined) {
        if (nowMs - askedAtMs < retryDelayMs(node.roundTripMs(peer.id), state.retries)) continue;
        state.retries += 1;
      }
      state.askedAtMs = nowMs;
      if (hasAcked) {
        requests ??= syncRequests([...this.#acked.values()]);
        const request = peer.readsDigests && !state.wantsList ? requests.short : requests.full;
        this.#context.send(peer.id, { kind: "leaveSync", scope: log.scope, ...request });
      } else {
        this.#context.send(peer.id, { kind: "leaving", scope: log.scope });
      }
    }
  }

  #areSuspected(nodes: Iterable<NodeId>): boolean {
    for (const node of nodes) if (!this.#context.node.isSuspect(node)) return false;
    return true;
  }
}

/** Returns the two forms of `leaveSync`. The digest leaves out other leaving nodes, because peers may have seen them go. */
function syncRequests(acked: readonly { readonly peer: Successor; readonly position: number }[]) {
  const positionsOf = (includes: (peer: Successor) => boolean): LogPosition[] =>
    acked.filter(({ peer }) => includes(peer)).map(({ peer, position }) => ({ node: peer.id, position }));
  const full = { positions: positionsOf((peer) => peer.hasClaimed), digest: undefined };
  if (full.positions.length <= MAX_POSITIONS_WITHOUT_DIGEST) return { full, short: full };
  const short = {
    positions: positionsOf((peer) => peer.hasClaimed && peer.status === "leaving"),
    digest: digestOfPositions(positionsOf((peer) => peer.status !== "leaving")),
  };
  return { full, short };
}

/** Returns a digest that depends neither on the order nor on empty logs. */
export function digestOfPositions(positions: readonly LogPosition[]): number {
  let digest = 0;
  for (const { node, position } of positions)
    if (position > 0) digest = (digest + rendezvousWeight(hashNumber(position), hashText(node))) >>> 0;
  return digest;
}
