import type { BaseTestPlan } from "../plans/base-plan.ts";
import type { SimulationResult } from "./run.ts";
import type { TestPlanRunner } from "./simulator.ts";

/** The maximum number of runs for shrinking one plan. Failing runs end early, so this takes at most half a minute. */
const MAX_SHRINK_RUNS = 1_500;

/** The smallest plan found that violates the same invariant as the original. */
export interface ShrinkResult<P extends BaseTestPlan> {
  readonly smallestFailingPlan: P;
  readonly smallestPlanRunResult: SimulationResult;
  readonly simulationRunCount: number;
}

/** Returns a simpler variant of a plan, or undefined if this step cannot simplify it. */
export type ShrinkStep<P extends BaseTestPlan> = (plan: P) => P | undefined;

/** The ways to simplify a workload's plans, besides removing faults and operations. */
export interface ShrinkSteps<P extends BaseTestPlan> {
  /** Simplifications of the whole plan, tried in order. */
  readonly wholePlanSimplifications: readonly ShrinkStep<P>[];
  /** Returns plans in which a used node has moved to a lower index, so that unused nodes can be removed. */
  readonly plansWithLowerNodeIndexes: (plan: P) => readonly P[];
  /** Returns simpler variants of a fault. The first that still causes the same violation is kept. */
  readonly shrinkFault: (fault: P["faults"][number]) => readonly P["faults"][number][];
  readonly shrinkOperation: (operation: P["operations"][number]) => readonly P["operations"][number][];
}

export interface ShrinkOptions<P extends BaseTestPlan> {
  readonly runPlan: TestPlanRunner<P>;
  readonly shrinkSteps: ShrinkSteps<P>;
  readonly maxRuns?: number | undefined;
}

/**
 * Removes whatever the failure does not need: first faults and operations, then nodes, processes, durations and delays.
 * Repeats until nothing more can be removed. Returns undefined if the plan does not fail.
 */
export async function shrinkFailingPlan<P extends BaseTestPlan>(
  failing: P,
  { runPlan, shrinkSteps, maxRuns = MAX_SHRINK_RUNS }: ShrinkOptions<P>,
): Promise<ShrinkResult<P> | undefined> {
  const first = await runPlan(failing);
  if (first.violation === undefined) return undefined;
  const shrinker = new FailingPlanShrinker(failing, first, runPlan, maxRuns);
  let before: P;
  do {
    before = shrinker.plan;
    await shrinker.truncatePlanAfterFailure();
    await shrinker.removeUnneededFaultsOrOperations("faults");
    await shrinker.removeUnneededFaultsOrOperations("operations");
    for (const change of shrinkSteps.wholePlanSimplifications)
      await shrinker.keepChangeIfStillFailing(change);
    await shrinker.renumberNodes(shrinkSteps.plansWithLowerNodeIndexes);
    await shrinker.shrinkEachOperationOrFault("faults", shrinkSteps.shrinkFault);
    await shrinker.shrinkEachOperationOrFault("operations", shrinkSteps.shrinkOperation);
  } while (shrinker.plan !== before && shrinker.hasRunsLeft);
  return {
    smallestFailingPlan: shrinker.plan,
    smallestPlanRunResult: shrinker.result,
    simulationRunCount: shrinker.simulationRunCount,
  };
}

/** Holds the smallest failing plan found so far, and tries to shrink it further. */
class FailingPlanShrinker<P extends BaseTestPlan> {
  simulationRunCount = 1;
  readonly #violatedInvariant: string;
  readonly #runTestPlan: TestPlanRunner<P>;
  readonly #maxRuns: number;

  constructor(
    public plan: P,
    public result: SimulationResult,
    run: TestPlanRunner<P>,
    maxRuns: number,
  ) {
    this.#violatedInvariant = result.violation?.invariant ?? "";
    this.#runTestPlan = run;
    this.#maxRuns = maxRuns;
  }

  get hasRunsLeft(): boolean {
    return this.simulationRunCount < this.#maxRuns;
  }

  /** Keeps the changed plan only if it violates the same invariant. */
  async keepChangeIfStillFailing(change: ShrinkStep<P>): Promise<boolean> {
    const smaller = change(this.plan);
    if (smaller === undefined || !this.hasRunsLeft) return false;
    this.simulationRunCount += 1;
    const result = await this.#runTestPlan(smaller);
    if (result.violation?.invariant !== this.#violatedInvariant) return false;
    this.plan = smaller;
    this.result = result;
    return true;
  }

  /** Tries to drop all operations and faults after the time of the violation, which are rarely relevant. */
  async truncatePlanAfterFailure(): Promise<void> {
    const atMs = this.result.violation?.atMs ?? this.plan.restAtMs;
    const before = <T extends { readonly atMs: number }>(list: readonly T[]) =>
      list.filter((each) => each.atMs <= atMs);
    await this.keepChangeIfStillFailing((plan) => {
      const operations = before(plan.operations);
      const faults = before(plan.faults);
      const fewer = operations.length < plan.operations.length || faults.length < plan.faults.length;
      return fewer ? { ...plan, operations, faults } : undefined;
    });
  }

  /** Delta debugging: tries to remove the whole list, then each half, each quarter, and finally each single item. */
  async removeUnneededFaultsOrOperations(field: "faults" | "operations"): Promise<void> {
    for (let size = this.plan[field].length; size >= 1; size = Math.floor(size / 2)) {
      for (let start = 0; start < this.plan[field].length && this.hasRunsLeft; ) {
        const from = start;
        const wasRemoved = await this.keepChangeIfStillFailing((plan) =>
          removePlanItems(plan, field, from, size),
        );
        if (!wasRemoved) start += size;
      }
    }
  }

  /** Moves a used node to a lower index, because nodes can only be removed from the end. */
  async renumberNodes(renumberedPlans: ShrinkSteps<P>["plansWithLowerNodeIndexes"]): Promise<void> {
    for (const moved of renumberedPlans(this.plan))
      if (await this.keepChangeIfStillFailing(() => moved)) return;
  }

  async shrinkEachOperationOrFault<K extends "faults" | "operations">(
    field: K,
    shrinkSteps: (each: P[K][number]) => readonly P[K][number][],
  ): Promise<void> {
    for (let index = 0; index < this.plan[field].length; index += 1) {
      for (const other of shrinkSteps(this.plan[field][index] as P[K][number])) {
        const list = this.plan[field].map((one, at) => (at === index ? other : one));
        if (await this.keepChangeIfStillFailing((plan) => ({ ...plan, [field]: list }))) break;
      }
    }
  }
}

function removePlanItems<P extends BaseTestPlan>(
  plan: P,
  field: "faults" | "operations",
  start: number,
  size: number,
): P {
  const keep = (_: unknown, index: number): boolean => index < start || index >= start + size;
  return { ...plan, [field]: plan[field].filter(keep) };
}

/** Returns the plan with an earlier `restAtMs`, or undefined if the given time is not earlier. */
export function shortenPlanToEndTime<P extends BaseTestPlan>(plan: P, restAtMs: number): P | undefined {
  return restAtMs < plan.restAtMs ? { ...plan, restAtMs } : undefined;
}

/** Returns a time just after the plan's last operation or fault has ended. */
export function planEndTimeMs({ operations, faults }: BaseTestPlan): number {
  const ends = faults.map((fault) => fault.atMs + faultDurationMs(fault));
  return Math.max(0, ...operations.map(({ atMs }) => atMs), ...ends) + 1;
}

/** Returns shorter versions of a fault, or none if it has no duration. */
export function shorterVersionsOfFault<T extends object>(fault: T): readonly T[] {
  const forMs = faultDurationMs(fault);
  if (forMs <= 1) return [];
  return [Math.floor(forMs / 4), Math.floor((forMs * 3) / 4)].map((less) => ({ ...fault, forMs: less }));
}

function faultDurationMs(fault: object): number {
  return "forMs" in fault && typeof fault.forMs === "number" ? fault.forMs : 0;
}
