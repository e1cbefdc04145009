import { lowerBound } from "../kernel/collections/lower-bound.ts";
import type { NodeId } from "../kernel/ids.ts";
import type { Peer } from "./peer.ts";

/** The peers in a ring sorted by id. Each node probes its successor, so every node is probed by another. */
export class Ring {
  readonly #self: NodeId;
  readonly #peers: Peer[] = [];

  constructor(self: NodeId) {
    this.#self = self;
  }

  get size(): number {
    return this.#peers.length;
  }

  /** The peers, sorted by id. `add` and `remove` modify this array, so do not keep it across them. */
  get peers(): readonly Peer[] {
    return this.#peers;
  }

  add(peer: Peer): void {
    this.#peers.splice(this.#indexAfter(peer.id), 0, peer);
  }

  remove(peer: Peer): void {
    const index = this.#indexAfter(peer.id) - 1;
    if (this.#peers[index] === peer) this.#peers.splice(index, 1);
  }

  /** Returns the first peer after this node in the ring that satisfies `wanted`. */
  successor(wanted: (peer: Peer) => boolean): Peer | undefined {
    const start = this.#indexAfter(this.#self);
    for (let step = 0; step < this.#peers.length; step += 1) {
      const peer = this.#peers[(start + step) % this.#peers.length];
      if (peer !== undefined && wanted(peer)) return peer;
    }
    return undefined;
  }

  /** Returns the number of peers whose id is less than or equal to `id`. */
  #indexAfter(id: NodeId): number {
    return lowerBound(this.#peers, (peer) => peer.id <= id);
  }
}
