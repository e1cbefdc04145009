import type { NodeDownCause } from "../kernel/exit-reason.ts";
import type { NodeId } from "../kernel/ids.ts";
import { MAX_TOMBSTONES } from "./limits.ts";

interface Tombstone {
  readonly cause: NodeDownCause;
  readonly floor: number;
}

/** Records of the most recent incarnations that went down or said goodbye. */
export class Tombstones {
  readonly #stones = new Map<NodeId, Tombstone>();
  #forgottenFloor = 0;

  /** @param floor the latest nonce issued; only a later one can bring this incarnation back */
  bury(node: NodeId, cause: NodeDownCause, floor: number): void {
    this.#stones.delete(node);
    this.#stones.set(node, { cause, floor });
    if (this.#stones.size <= MAX_TOMBSTONES) return;
    for (const [oldest, stone] of this.#stones) {
      this.#stones.delete(oldest);
      // An evicted node looks like one never met, so its nonce floor must apply to every node without a tombstone.
      this.#forgottenFloor = Math.max(this.#forgottenFloor, stone.floor);
      return;
    }
  }

  lift(node: NodeId): void {
    this.#stones.delete(node);
  }

  causeOf(node: NodeId): NodeDownCause | undefined {
    return this.#stones.get(node)?.cause;
  }

  /** Returns the highest nonce that is too old to bring `node` up. */
  floorOf(node: NodeId): number {
    return this.#stones.get(node)?.floor ?? this.#forgottenFloor;
  }

  get size(): number {
    return this.#stones.size;
  }
}
