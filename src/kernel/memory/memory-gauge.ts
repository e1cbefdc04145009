/** A reading of one kind of memory. `usedBytes` includes garbage that has not been collected yet. */
export interface MemoryUse {
  readonly usedBytes: number;
  readonly limitBytes: number;
  /** New objects, which are not in `usedBytes` until they have survived a collection. */
  readonly youngBytes?: number;
  /** True if the runtime does not enforce this limit. It then only keeps defaults from growing beyond their shares. */
  readonly isNominal?: boolean;
}

/** The memory of the OS process: real in production, and scripted in tests. */
export interface MemorySource {
  /** Returns one entry for each kind of memory that can run out, in a fixed order with the heap first. May repeat a recent reading. */
  read(): readonly MemoryUse[];
  /** Calls `run` once, with a new reading, after the next full garbage collection. */
  afterCollection(run: (reading: readonly MemoryUse[]) => void): void;
}

/** The fraction of a limit at which memory is full. V8 gives up from 80 % on, if its collections take most of the time. */
const FULL = 0.75;

/**
 * The pressure rises this much faster than the memory in use. A budget's own thresholds, such as evicting at 7/8, then all lie
 * between two thirds and three quarters of the memory.
 */
const STEEPNESS = 3;

/** Evictable bytes count as free up to this fraction of a limit, because they may lie in another kind of memory, and go only later. */
const MAX_EVICTABLE = 1 / 8;

interface TrackedBudget {
  readonly used: number;
  /** The part of `used` that it frees by itself when memory is short. */
  readonly evictableBytes?: () => number;
}

/** Tells the default byte limits how short memory really is. */
export class MemoryGauge {
  /**
   * Buffers lie outside the heap, so this part of their size does not count against a share of it. That gives them the same share of
   * the machine's memory.
   */
  readonly bufferDiscount: number;
  readonly #source: MemorySource;
  readonly #budgets: TrackedBudget[] = [];
  #last: readonly MemoryUse[];
  /** For each kind of memory, what was live at the last collection besides the bytes that the budgets count. */
  readonly #uncountedBytes: number[];

  constructor(source: MemorySource) {
    this.#source = source;
    this.#last = source.read();
    this.#uncountedBytes = this.#last.map(({ usedBytes }) => usedBytes);
    // Deno tells the machine's memory only with a permission. Nothing would limit Buffers without it.
    const limits = this.#last.map(({ limitBytes }) => limitBytes).filter(Number.isFinite);
    this.bufferDiscount = 1 - (limits[0] as number) / Math.max(...limits);
    const follow = (reading: readonly MemoryUse[]): void => {
      this.#update(reading, true);
      source.afterCollection(follow);
    };
    source.afterCollection(follow);
  }

  /** Adds a budget whose changes show how memory has changed since the last collection. */
  track(budget: TrackedBudget): void {
    this.#budgets.push(budget);
  }

  /** Near 0 while memory is plentiful, and 1 or more when it is full. */
  get pressure(): number {
    return this.#pressure(true);
  }

  /** Like `pressure`, but without nominal limits. */
  get realPressure(): number {
    return this.#pressure(false);
  }

  /** How much more fits until memory is full, once idle objects have made room. Negative beyond that. */
  get freeBytes(): number {
    const evictableBytes = this.#budgets.reduce((sum, budget) => sum + (budget.evictableBytes?.() ?? 0), 0);
    let freeBytes = Number.POSITIVE_INFINITY;
    for (const [index, use] of this.#read().entries()) {
      if (use.isNominal) continue;
      const keptBytes =
        this.#liveBytes(use, index) - Math.min(evictableBytes, use.limitBytes * MAX_EVICTABLE);
      freeBytes = Math.min(freeBytes, use.limitBytes * FULL - keptBytes);
    }
    return freeBytes;
  }

  #pressure(countsNominal: boolean): number {
    let fraction = 0;
    for (const [index, use] of this.#read().entries())
      if (countsNominal || !use.isNominal)
        fraction = Math.max(fraction, this.#liveBytes(use, index) / use.limitBytes);
    return (fraction / FULL) ** STEEPNESS;
  }

  #read(): readonly MemoryUse[] {
    const reading = this.#source.read();
    if (reading !== this.#last) this.#update(reading, false);
    return reading;
  }

  #liveBytes({ limitBytes, usedBytes, youngBytes = 0 }: MemoryUse, index: number): number {
    const estimatedBytes = Math.min(
      usedBytes + youngBytes,
      (this.#uncountedBytes[index] ?? 0) + this.#countedBytes(),
    );
    // V8 collects before garbage has filled half of the free memory, so at least this much is live, whatever the estimate says.
    return Math.max(estimatedBytes, 2 * usedBytes - limitBytes);
  }

  #countedBytes(): number {
    return this.#budgets.reduce((sum, { used }) => sum + used, 0);
  }

  /** A fall in use also shows a collection. That matters while synchronous code keeps `afterCollection` from being called. */
  #update(reading: readonly MemoryUse[], isCollected: boolean): void {
    for (const [index, { usedBytes, youngBytes = 0 }] of reading.entries()) {
      if (!isCollected && usedBytes >= (this.#last[index]?.usedBytes ?? 0)) continue;
      // Any part of the young generation may be garbage, so the estimate changes only as far as it must.
      const leastBytes = usedBytes - this.#countedBytes();
      const earlierBytes = this.#uncountedBytes[index] ?? 0;
      this.#uncountedBytes[index] = Math.max(leastBytes, Math.min(earlierBytes, leastBytes + youngBytes));
    }
    this.#last = reading;
  }
}
