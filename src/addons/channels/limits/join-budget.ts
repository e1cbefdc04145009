import type { ClusterNode } from "../../../index.ts";
import { IS_BUN } from "../../../kernel/environment/runtime.ts";
import { heapUse, maxHeapBytes } from "../../../kernel/memory/heap.ts";
import { MemoryGauge } from "../../../kernel/memory/memory-gauge.ts";
import { oldGenerationLimit, ProcessMemory } from "../../../kernel/memory/process-memory.ts";
import { payloadMemory } from "../protocol/frame-scan.ts";

/**
 * Joins are admitted up to a share of the heap, and beyond it up to a pressure of the `MemoryGauge`. Large joins stop earlier,
 * so that ordinary pages can still join.
 */
const LIMITS = { small: { share: 1 / 3, pressure: 1 }, large: { share: 1 / 4, pressure: 4 / 5 } } as const;
/** A few fields and a signed token of 3 kB fit in this. */
const SMALL_BYTES = 4_096;
/** A large join also counts its channel and topic. Otherwise so many joins of a few KiB would fit that those would fill the heap. */
const CHANNEL_BYTES = 4_096;
/** Enough for the parameters that Rollcall's client adds. Like the channel itself, it is bounded by `sockets` and `channels`. */
const FREE_BYTES = 512;
/** A `join` callback may keep its own copy of the parameters, such as a schema's output. */
const COPIES = 2;

/** The most that a join's frame counts against the budget. */
export function joinMemory(frame: string): number {
  const bytes = Math.max(0, payloadMemory(frame) - FREE_BYTES);
  return bytes <= SMALL_BYTES ? bytes : bytes + CHANNEL_BYTES;
}

/**
 * Call this just before a join is parsed, and its result just after, to get what the join counts against the budget. The estimate
 * assumes that no two objects share a hidden class, so it is several times too high for a list of records.
 */
export function measureJoin(frame: string, estimatedBytes: number): (() => number) | undefined {
  // Bun does not report each allocation.
  if (estimatedBytes <= SMALL_BYTES || IS_BUN) return undefined;
  const beforeBytes = heapUse().used_heap_size;
  return () => {
    const grownBytes = heapUse().used_heap_size - beforeBytes;
    // A garbage collection has spoiled the measurement.
    if (grownBytes <= 0) return estimatedBytes;
    return Math.min(estimatedBytes, COPIES * Math.max(grownBytes, frame.length) + CHANNEL_BYTES);
  };
}

/** Limits the memory of the parameters of all joins on one node, from a join's arrival until its channel ends. */
export class JoinBudget {
  used = 0;
  /** The size of the heap. */
  readonly bytes = oldGenerationLimit(maxHeapBytes());
  readonly #gauge = new MemoryGauge(new ProcessMemory());

  constructor() {
    this.#gauge.track(this);
  }

  /** @param limitBytes the program's own limit, which applies however much memory is free */
  hasRoom(bytes: number, limitBytes: number | undefined): boolean {
    if (bytes === 0) return true;
    if (limitBytes !== undefined) return this.used + bytes <= limitBytes;
    const { pressure, share } = bytes <= SMALL_BYTES ? LIMITS.small : LIMITS.large;
    return this.used + bytes <= share * this.bytes || this.#gauge.pressure < pressure;
  }

  /** Counts the bytes until `work` has settled. */
  holdDuring(work: PromiseLike<unknown>, bytes: number): void {
    const release = (): void => {
      this.used -= bytes;
    };
    this.used += bytes;
    work.then(release, release);
  }
}

const budgets = new WeakMap<ClusterNode, JoinBudget>();

/** Returns the budget that all apps of a node share. */
export function joinBudgetOf(node: ClusterNode): JoinBudget {
  const budget = budgets.get(node) ?? new JoinBudget();
  budgets.set(node, budget);
  return budget;
}
