import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { retryDelayMs } from "../../kernel/time/retry-delay.ts";

interface NodeSetCheckPort {
  /** The digest of the nodes that this node knows. */
  digest(): number;
  /** True if this node need not wait to meet the node: it has met it, or knows that it is gone. */
  isKnown(node: NodeId): boolean;
  isSuspect(node: NodeId): boolean;
  longestRoundTripMs(): number;
  /** Asks a peer for its digest again, and with `wantsList` also for its nodes if the digests differ. */
  ask(peer: NodeId, wantsList: boolean): void;
}

/** A set of nodes that some peers have reported. */
interface NodeSet {
  readonly reporters: Set<NodeId>;
  /** The nodes in the set that this node has not met. Undefined while only the digest is known. */
  unmet: readonly NodeId[] | undefined;
}

/**
 * Checks, once per peer, that this node has met every node that the peer knows. A list of nodes from each peer would cost O(n²)
 * bytes per join, so peers report a digest. Digests often differ for a moment while nodes meet each other. Therefore:
 *
 * 1. A peer whose digest differs is asked once more, as soon as this node's own handshakes are complete.
 * 2. If it still differs, rounds with a growing delay follow. The first fetches one list, which stands for all peers with that
 *    digest. Each further round may fetch twice as many, so even a cluster in which all digests differ takes few rounds.
 * 3. Only nodes that are in all of a peer's lists must be met. Any other has gone, or has joined later and must meet this node.
 *    Otherwise a node that crashes again and again would block the join.
 */
export class NodeSetCheck {
  readonly #port: NodeSetCheckPort;
  /** Peers that may know a node that this node has not met, each with the digest that it reported last. */
  readonly #pending = new Map<NodeId, number>();
  readonly #sets = new Map<number, NodeSet>();
  /** For a pending peer, the unmet nodes that were in all its earlier sets, as far as their lists are known. */
  readonly #alwaysUnmet = new Map<NodeId, readonly NodeId[]>();
  /** Pending peers that have not been asked a second time. */
  readonly #askedOnce = new Set<NodeId>();
  #rounds = 0;
  #roundAtMs = 0;

  constructor(port: NodeSetCheckPort) {
    this.#port = port;
  }

  /** True if no unsuspected peer may know a node that this node has not met. */
  get isComplete(): boolean {
    if (this.#pending.size === 0) return true;
    this.#resolve(this.#port.digest());
    for (const [peer, digest] of this.#pending) {
      if (this.#port.isSuspect(peer)) continue;
      if (this.#unmetOf(peer, digest)?.length !== 0) return false;
      this.forget(peer);
    }
    return true;
  }

  isPending(peer: NodeId): boolean {
    return this.#pending.has(peer);
  }

  /** Returns the nodes that peers know and this node has not met, and the peers whose list of nodes is still missing. */
  waitingFor(): readonly NodeId[] {
    return [...new Set([...this.#pending].flatMap(([peer, digest]) => this.#unmetOf(peer, digest) ?? peer))];
  }

  /** Records a peer's digest, with the nodes behind it if the peer has listed them. */
  report(peer: NodeId, digest: number, nodes: readonly NodeId[] | undefined, nowMs: number): void {
    if (this.#pending.size === 0) {
      this.#rounds = 0;
      this.#roundAtMs = nowMs;
    }
    const previous = this.#pending.get(peer);
    const unmet = previous === undefined ? undefined : this.#unmetOf(peer, previous);
    if (unmet !== undefined) this.#alwaysUnmet.set(peer, unmet);
    if (previous === undefined) this.#askedOnce.add(peer);
    this.#leaveSet(peer);
    this.#pending.set(peer, digest);
    const set = getOrCreate(this.#sets, digest, (): NodeSet => ({ reporters: new Set(), unmet: undefined }));
    set.reporters.add(peer);
    if (nodes !== undefined) set.unmet = nodes.filter((node) => !this.#port.isKnown(node));
    if (digest === this.#port.digest() || set.unmet?.length === 0) this.#resolve(digest);
  }

  forget(peer: NodeId): void {
    this.#leaveSet(peer);
    this.#askedOnce.delete(peer);
    this.#alwaysUnmet.delete(peer);
    if (this.#pending.delete(peer) && this.#pending.size === 0) this.#sets.clear();
  }

  /** Called when all unsuspected peers have replied to their first request. */
  askAgain(): void {
    if (this.#askedOnce.size === 0) return;
    this.#resolve(this.#port.digest());
    for (const peer of this.#askedOnce) this.#port.ask(peer, false);
    this.#askedOnce.clear();
  }

  /** Asks all pending peers again without backoff, because they will now report other nodes. */
  restart(nowMs: number): void {
    this.#rounds = 0;
    this.#roundAtMs = nowMs;
    for (const peer of this.#pending.keys()) this.#askedOnce.add(peer);
  }

  tick(nowMs: number): void {
    if (this.isComplete) return;
    if (nowMs - this.#roundAtMs < retryDelayMs(this.#port.longestRoundTripMs(), this.#rounds)) return;
    let lists = 2 ** this.#rounds;
    this.#rounds += 1;
    this.#roundAtMs = nowMs;
    const commonFirst = [...this.#sets].sort(
      ([, left], [, right]) => right.reporters.size - left.reporters.size,
    );
    for (const [digest, { reporters, unmet }] of commonFirst) {
      if (reporters.size === 0) this.#sets.delete(digest);
      const peers = [...reporters].filter((peer) => !this.#port.isSuspect(peer));
      // Another peer in each round, in case one does not reply.
      const lister = unmet === undefined && lists > 0 ? peers[this.#rounds % peers.length] : undefined;
      if (lister !== undefined) lists -= 1;
      for (const peer of peers) this.#port.ask(peer, peer === lister);
    }
  }

  /** Returns the nodes that this node must still meet because of the peer. Undefined while none of its lists is known. */
  #unmetOf(peer: NodeId, digest: number): readonly NodeId[] | undefined {
    const [earlier, current] = [this.#alwaysUnmet.get(peer), this.#sets.get(digest)?.unmet];
    if (earlier === undefined || current === undefined) return (earlier ?? current)?.filter(this.#isUnmet);
    const inCurrent = new Set(current);
    return earlier.filter((node) => inCurrent.has(node) && this.#isUnmet(node));
  }

  readonly #isUnmet = (node: NodeId): boolean => !this.#port.isKnown(node);

  #resolve(digest: number): void {
    for (const peer of this.#sets.get(digest)?.reporters ?? []) this.forget(peer);
  }

  /** A set whose nodes are known is kept until the next round, for peers that report its digest later. */
  #leaveSet(peer: NodeId): void {
    const digest = this.#pending.get(peer);
    if (digest === undefined) return;
    const set = this.#sets.get(digest);
    set?.reporters.delete(peer);
    if (set?.reporters.size === 0 && set.unmet === undefined) this.#sets.delete(digest);
  }
}
