import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { hashNumber, hashText, rendezvousWeight } from "../../kernel/hash.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { NameContext } from "../context.ts";
import { MAX_DOWN_NODES } from "../limits.ts";

export interface LogPosition {
  readonly node: NodeId;
  readonly position: number;
}

/** How far a node has applied the logs: some are listed, and the digest stands for all others. */
export interface AppliedLogs {
  readonly positions: readonly LogPosition[];
  readonly digest: number;
}

interface LogOwner {
  readonly id: NodeId;
  readonly hash: number;
}

/** A digest is the sum of these terms, modulo 2³². Empty logs add nothing, because not every node knows a new node yet. */
export function digestTerm(ownerHash: number, position: number): number {
  return position === 0 ? 0 : rendezvousWeight(hashNumber(position), ownerHash);
}

/** A peer's side of a leave: compares the logs as applied here with the leaving node's digest. */
export class LogComparison {
  readonly #context: NameContext;
  readonly #self: LogOwner;
  readonly #downAtMs = new Map<NodeId, number>();

  constructor(context: NameContext) {
    this.#context = context;
    this.#self = { id: context.node.self, hash: hashText(context.node.self) };
  }

  peerUp(node: NodeId): void {
    this.#downAtMs.delete(node);
  }

  peerDown(node: NodeId): void {
    this.#downAtMs.set(node, this.#context.nowMs);
    evictOldest(this.#downAtMs, MAX_DOWN_NODES);
  }

  /**
   * Returns undefined if the digests are equal. Otherwise it lists the logs on which the two nodes may disagree: this node's own,
   * those that have changed or gone since `sinceMs`, and those of suspected nodes, which may not have answered the leaving node.
   *
   * @param peers all peers but the leaving node
   */
  compare(
    peers: readonly (LogOwner & { readonly changedAtMs: number })[],
    { digest, needed }: { readonly digest: number; readonly needed: number },
    sinceMs: number,
  ): AppliedLogs | undefined {
    const { log, node } = this.#context;
    const ownDigest = this.#digestOf([this.#self, ...peers]);
    if (ownDigest === digest) return undefined;
    const listed = new Set([node.self]);
    for (const [id, atMs] of this.#downAtMs) if (atMs >= sinceMs) listed.add(id);
    for (const { changedAtMs, id } of peers) if (changedAtMs >= sinceMs || node.isSuspect(id)) listed.add(id);
    // Then the leaving node's list is the shorter one.
    if (listed.size >= needed) return { positions: [], digest: ownDigest };
    const positions = [...listed].map((id) => ({ node: id, position: log.positionOf(id) }));
    return { positions, digest: this.#digestOf(peers.filter(({ id }) => !listed.has(id))) };
  }

  #digestOf(owners: readonly LogOwner[]): number {
    const { log } = this.#context;
    return owners.reduce((sum, { hash, id }) => (sum + digestTerm(hash, log.positionOf(id))) >>> 0, 0);
  }
}
