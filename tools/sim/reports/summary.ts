import type { InvariantViolationInfo, SimulationResult } from "../runner/run.ts";

/** How many failing seeds a summary lists individually. The rest are only counted. */
const MAX_FAILED_SEEDS_LISTED = 100;

export interface FailedSeed extends InvariantViolationInfo {
  readonly seed: string;
}

/** The combined results of many runs. It is plain JSON, so that worker processes can send it. */
export interface SimulationSummary {
  readonly seeds: number;
  readonly events: number;
  readonly elapsedMs: number;
  readonly seedsPerSecond: number;
  /** For each kind of fault: how often it was injected, in how many runs, and in how many runs it had an effect. */
  readonly faults: Readonly<Record<string, FaultStatistics>>;
  /** For each coverage point, the number of runs that reached it. */
  readonly marks: Readonly<Record<string, number>>;
  /** The expected coverage points that no run reached. */
  readonly unreached: readonly string[];
  /** How many seeds failed, by invariant. */
  readonly failures: Readonly<Record<string, number>>;
  /** The first failing seeds. */
  readonly violations: readonly FailedSeed[];
}

export interface FaultStatistics {
  injected: number;
  runs: number;
  effective: number;
}

/** Accumulates run results into a summary. */
export class SummaryBuilder {
  #seedCount = 0;
  #eventCount = 0;
  readonly #faultCountsByKind = new Map<string, FaultStatistics>();
  readonly #requiredCoveragePoints: readonly string[];
  readonly #coverageCounts = new Map<string, number>();
  readonly #failureCountsByInvariant = new Map<string, number>();
  readonly #failedSeeds: FailedSeed[] = [];

  get seedCount(): number {
    return this.#seedCount;
  }

  get failedSeedCount(): number {
    let failed = 0;
    for (const count of this.#failureCountsByInvariant.values()) failed += count;
    return failed;
  }

  /** @param expected the coverage points that the runs must reach */
  constructor(expected: readonly string[]) {
    this.#requiredCoveragePoints = expected;
  }

  addRunResult({
    seed,
    eventCount,
    injectedFaults,
    triggeredFaultKinds,
    coveragePoints,
    violation,
  }: SimulationResult): void {
    this.#seedCount += 1;
    this.#eventCount += eventCount;
    for (const [kind, count] of injectedFaults)
      this.#addFaultStatistics(kind, {
        injected: count,
        runs: 1,
        effective: triggeredFaultKinds.has(kind) ? 1 : 0,
      });
    // A fault can act as another kind: a graceful shutdown of a paused node is a crash.
    for (const kind of triggeredFaultKinds)
      if (!injectedFaults.has(kind)) this.#addFaultStatistics(kind, EMPTY_FAULT_STATISTICS);
    for (const point of coveragePoints) incrementCount(this.#coverageCounts, point, 1);
    if (violation !== undefined) this.#countViolation({ seed, ...violation });
  }

  /** Merges in the summary from a worker process. */
  mergeSummary(summary: SimulationSummary): void {
    this.#seedCount += summary.seeds;
    this.#eventCount += summary.events;
    for (const [kind, count] of Object.entries(summary.faults)) this.#addFaultStatistics(kind, count);
    for (const [point, count] of Object.entries(summary.marks))
      incrementCount(this.#coverageCounts, point, count);
    for (const [invariant, count] of Object.entries(summary.failures))
      incrementCount(this.#failureCountsByInvariant, invariant, count);
    for (const violation of summary.violations) this.#storeFailedSeed(violation);
  }

  buildSummary(elapsedMs: number): SimulationSummary {
    return {
      seeds: this.#seedCount,
      events: this.#eventCount,
      elapsedMs: Math.round(elapsedMs),
      seedsPerSecond: elapsedMs > 0 ? Math.round((this.#seedCount * 10_000) / elapsedMs) / 10 : 0,
      faults: Object.fromEntries([...this.#faultCountsByKind].sort(compareByKey)),
      marks: Object.fromEntries([...this.#coverageCounts].sort(compareByKey)),
      unreached: this.#requiredCoveragePoints.filter((point) => !this.#coverageCounts.has(point)),
      failures: Object.fromEntries([...this.#failureCountsByInvariant].sort(compareByKey)),
      violations: [...this.#failedSeeds],
    };
  }

  #addFaultStatistics(kind: string, { injected, runs, effective }: FaultStatistics): void {
    let count = this.#faultCountsByKind.get(kind);
    if (count === undefined) {
      count = { injected: 0, runs: 0, effective: 0 };
      this.#faultCountsByKind.set(kind, count);
    }
    count.injected += injected;
    count.runs += runs;
    count.effective += effective;
  }

  #countViolation(violation: FailedSeed): void {
    incrementCount(this.#failureCountsByInvariant, violation.invariant, 1);
    this.#storeFailedSeed(violation);
  }

  #storeFailedSeed(violation: FailedSeed): void {
    if (this.#failedSeeds.length < MAX_FAILED_SEEDS_LISTED) this.#failedSeeds.push(violation);
  }
}

const EMPTY_FAULT_STATISTICS: FaultStatistics = { injected: 0, runs: 0, effective: 0 };

function incrementCount(counts: Map<string, number>, key: string, by: number): void {
  counts.set(key, (counts.get(key) ?? 0) + by);
}

function compareByKey([left]: readonly [string, unknown], [right]: readonly [string, unknown]): number {
  return left < right ? -1 : 1;
}
