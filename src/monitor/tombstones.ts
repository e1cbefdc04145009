import type { NodeDownCause } from "../kernel/exit-reason.ts";
import type { NodeId } from "../kernel/ids.ts";
import { MAX_TOMBSTONES } from "./limits.ts";

interface Tombstone {
  readonly cause: NodeDownCause;
  readonly nonceFloor: number;
}

/** Records of the most recent incarnations that went down or said goodbye. */
export class Tombstones {
  readonly #byNode = new Map<NodeId, Tombstone>();
  #evictedNonceFloor = 0;

  /** @param floor the latest nonce issued; only a later one can bring this incarnation back */
  add(node: NodeId, cause: NodeDownCause, floor: number): void {
    this.#byNode.delete(node);
    this.#byNode.set(node, { cause, nonceFloor: floor });
    if (this.#byNode.size <= MAX_TOMBSTONES) return;
    for (const [oldest, stone] of this.#byNode) {
      this.#byNode.delete(oldest);
      // An evicted node looks like one never met, so its nonce floor must apply to every node without a tombstone.
      this.#evictedNonceFloor = Math.max(this.#evictedNonceFloor, stone.nonceFloor);
      return;
    }
  }

  remove(node: NodeId): void {
    this.#byNode.delete(node);
  }

  causeOf(node: NodeId): NodeDownCause | undefined {
    return this.#byNode.get(node)?.cause;
  }

  /** Returns the highest nonce that is too old to bring `node` up. */
  floorOf(node: NodeId): number {
    return this.#byNode.get(node)?.nonceFloor ?? this.#evictedNonceFloor;
  }

  get size(): number {
    return this.#byNode.size;
  }
}
