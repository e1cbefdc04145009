import type { RunResult, ViolationData } from "./run.ts";

/** How many failing seeds a summary lists individually. The rest are only counted. */
const MAX_VIOLATIONS_KEPT = 100;

export interface FailedSeed extends ViolationData {
  readonly seed: string;
}

/** The combined results of many runs. It is plain JSON, so that worker processes can send it. */
export interface SimulationSummary {
  readonly seeds: number;
  readonly events: number;
  readonly elapsedMs: number;
  readonly seedsPerSecond: number;
  /** For each kind of fault: how often it was injected, in how many runs, and in how many runs it had an effect. */
  readonly faults: Readonly<Record<string, FaultCount>>;
  /** For each coverage point, the number of runs that reached it. */
  readonly marks: Readonly<Record<string, number>>;
  /** The expected coverage points that no run reached. */
  readonly unreached: readonly string[];
  /** How many seeds failed, by invariant. */
  readonly failures: Readonly<Record<string, number>>;
  /** The first failing seeds. */
  readonly violations: readonly FailedSeed[];
}

export interface FaultCount {
  injected: number;
  runs: number;
  effective: number;
}

/** Accumulates run results into a summary. */
export class SummaryBuilder {
  #seedCount = 0;
  #eventCount = 0;
  readonly #faultCountsByKind = new Map<string, FaultCount>();
  readonly #expectedCoveragePoints: readonly string[];
  readonly #coverageCounts = new Map<string, number>();
  readonly #failureCountsByInvariant = new Map<string, number>();
  readonly #failedSeeds: FailedSeed[] = [];

  get seeds(): number {
    return this.#seedCount;
  }

  get failed(): number {
    let failed = 0;
    for (const count of this.#failureCountsByInvariant.values()) failed += count;
    return failed;
  }

  /** @param expected the coverage points that the runs must reach */
  constructor(expected: readonly string[]) {
    this.#expectedCoveragePoints = expected;
  }

  add({ seed, events, injectedFaults, faultsThatHadEffect, coveragePoints, violation }: RunResult): void {
    this.#seedCount += 1;
    this.#eventCount += events;
    for (const [kind, count] of injectedFaults)
      this.#addFault(kind, { injected: count, runs: 1, effective: faultsThatHadEffect.has(kind) ? 1 : 0 });
    // A fault can act as another kind: a graceful shutdown of a paused node is a crash.
    for (const kind of faultsThatHadEffect)
      if (!injectedFaults.has(kind)) this.#addFault(kind, ZERO_FAULT_COUNT);
    for (const point of coveragePoints) incrementCount(this.#coverageCounts, point, 1);
    if (violation !== undefined) this.#addViolation({ seed, ...violation });
  }

  /** Merges in the summary from a worker process. */
  addSummary(summary: SimulationSummary): void {
    this.#seedCount += summary.seeds;
    this.#eventCount += summary.events;
    for (const [kind, count] of Object.entries(summary.faults)) this.#addFault(kind, count);
    for (const [point, count] of Object.entries(summary.marks))
      incrementCount(this.#coverageCounts, point, count);
    for (const [invariant, count] of Object.entries(summary.failures))
      incrementCount(this.#failureCountsByInvariant, invariant, count);
    for (const violation of summary.violations) this.#keepViolation(violation);
  }

  summary(elapsedMs: number): SimulationSummary {
    return {
      seeds: this.#seedCount,
      events: this.#eventCount,
      elapsedMs: Math.round(elapsedMs),
      seedsPerSecond: elapsedMs > 0 ? Math.round((this.#seedCount * 10_000) / elapsedMs) / 10 : 0,
      faults: Object.fromEntries([...this.#faultCountsByKind].sort(sortByKey)),
      marks: Object.fromEntries([...this.#coverageCounts].sort(sortByKey)),
      unreached: this.#expectedCoveragePoints.filter((point) => !this.#coverageCounts.has(point)),
      failures: Object.fromEntries([...this.#failureCountsByInvariant].sort(sortByKey)),
      violations: [...this.#failedSeeds],
    };
  }

  #addFault(kind: string, { injected, runs, effective }: FaultCount): void {
    let count = this.#faultCountsByKind.get(kind);
    if (count === undefined) {
      count = { injected: 0, runs: 0, effective: 0 };
      this.#faultCountsByKind.set(kind, count);
    }
    count.injected += injected;
    count.runs += runs;
    count.effective += effective;
  }

  #addViolation(violation: FailedSeed): void {
    incrementCount(this.#failureCountsByInvariant, violation.invariant, 1);
    this.#keepViolation(violation);
  }

  #keepViolation(violation: FailedSeed): void {
    if (this.#failedSeeds.length < MAX_VIOLATIONS_KEPT) this.#failedSeeds.push(violation);
  }
}

const ZERO_FAULT_COUNT: FaultCount = { injected: 0, runs: 0, effective: 0 };

function incrementCount(counts: Map<string, number>, key: string, by: number): void {
  counts.set(key, (counts.get(key) ?? 0) + by);
}

function sortByKey([left]: readonly [string, unknown], [right]: readonly [string, unknown]): number {
  return left < right ? -1 : 1;
}
