import type { Clock } from "../../../src/kernel/time/clock.ts";
import type { BaseTestPlan } from "../plans/base-plan.ts";
import { type SimulationSummary, SummaryBuilder } from "../reports/summary.ts";
import type { Simulator } from "./simulator.ts";

/** How often to report progress and yield to the event loop, so that Ctrl-C and IPC messages are handled. */
const EVENT_LOOP_YIELD_INTERVAL_MS = 250;

export interface SeedBatchOptions<P extends BaseTestPlan> {
  /** The number of the first seed. */
  readonly from: number;
  readonly seeds: number;
  /** Runs only every nth seed, because other worker processes run the rest. */
  readonly stride?: number | undefined;
  readonly simulator: Simulator<P>;
  /** The real clock, used to measure elapsed time. */
  readonly clock: Clock;
  readonly onProgress?: ((summary: SimulationSummary) => void) | undefined;
  /** Stops early. The summary then covers the seeds that have run. */
  readonly abortSignal?: AbortSignal | undefined;
}

/** Returns the name of the seed with this number, such as `s42`. */
export function formatSeedName(number: number): string {
  return `s${number}`;
}

/** Runs the plans of consecutive seeds and summarises the results. */
export async function runSeedBatch<P extends BaseTestPlan>(
  options: SeedBatchOptions<P>,
): Promise<SimulationSummary> {
  const { from, seeds, stride = 1, simulator, clock, onProgress, abortSignal } = options;
  const { runPlan, generatePlan, requiredCoveragePoints } = simulator;
  const builder = new SummaryBuilder(requiredCoveragePoints);
  const startedMs = clock.now().monotonicMs;
  let lastYieldMs = startedMs;
  for (let index = 0; index < seeds && abortSignal?.aborted !== true; index += stride) {
    builder.addRunResult(await runPlan(generatePlan(formatSeedName(from + index))));
    const nowMs = clock.now().monotonicMs;
    if (nowMs - lastYieldMs < EVENT_LOOP_YIELD_INTERVAL_MS) continue;
    lastYieldMs = nowMs;
    onProgress?.(builder.buildSummary(nowMs - startedMs));
    await new Promise<void>((resolve) => clock.endOfTurn(resolve));
  }
  return builder.buildSummary(clock.now().monotonicMs - startedMs);
}
