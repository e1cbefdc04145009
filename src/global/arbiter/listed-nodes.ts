import type { NodeId } from "../../kernel/ids.ts";
import type { Candidate } from "./arbiter-choice.ts";

interface ListedNodesPort {
  peers(): Iterable<Candidate>;
  /** This node's part of the digest: 0 once it is leaving. */
  ownHash(): number;
  isSuspect(node: NodeId): boolean;
}

/**
 * The nodes that a joining node must meet, as this node sees them. A starting node must also meet suspected ones: they may only
 * be paused, and it would grant the names that they hold.
 */
export class ListedNodes {
  readonly #port: ListedNodesPort;
  /** Cached digests of all nodes, and of those that are not suspected. */
  #digests: { all: number; unsuspected: number } | undefined;

  constructor(port: ListedNodesPort) {
    this.#port = port;
  }

  has(peer: Candidate, withSuspects: boolean): boolean {
    return peer.status !== "leaving" && (withSuspects || !this.#port.isSuspect(peer.id));
  }

  peers(withSuspects: boolean): readonly Candidate[] {
    return [...this.#port.peers()].filter((peer) => this.has(peer, withSuspects));
  }

  /** The sum of the nodes' hashes. It includes this node, so it is the same on all nodes. */
  digest(withSuspects: boolean): number {
    if (this.#digests === undefined) {
      this.#digests = { all: this.#port.ownHash(), unsuspected: this.#port.ownHash() };
      for (const peer of this.#port.peers()) this.added(peer);
    }
    return withSuspects ? this.#digests.all : this.#digests.unsuspected;
  }

  added(peer: Candidate): void {
    const digests = this.#digests;
    if (digests === undefined) return;
    if (this.has(peer, true)) digests.all = (digests.all + peer.hash) >>> 0;
    if (this.has(peer, false)) digests.unsuspected = (digests.unsuspected + peer.hash) >>> 0;
  }

  /** Called after any change other than an added peer. */
  changed(): void {
    this.#digests = undefined;
  }
}
