import type { Clock } from "../../src/kernel/clock.ts";
import type { AnyPlan } from "./any-plan.ts";
import { type Summary, SummaryBuilder } from "./summary.ts";
import type { Tier } from "./tier.ts";

/** How often to report progress and yield to the event loop, so that Ctrl-C and IPC messages are handled. */
const YIELD_INTERVAL_MS = 250;

export interface RunManyOptions<P extends AnyPlan> {
  /** The number of the first seed. */
  readonly from: number;
  readonly seeds: number;
  /** Runs only every nth seed, because other worker processes run the rest. */
  readonly stride?: number | undefined;
  readonly tier: Tier<P>;
  /** The real clock, used to measure elapsed time. */
  readonly clock: Clock;
  readonly onProgress?: ((summary: Summary) => void) | undefined;
  /** Stops early. The summary then covers the seeds that have run. */
  readonly signal?: AbortSignal | undefined;
}

/** Returns the name of the seed with this number, such as `s42`. */
export function seedName(number: number): string {
  return `s${number}`;
}

/** Runs the plans of consecutive seeds and summarises the results. */
export async function runMany<P extends AnyPlan>(options: RunManyOptions<P>): Promise<Summary> {
  const { from, seeds, stride = 1, tier, clock, onProgress, signal } = options;
  const { run, generate, expectedCoveragePoints } = tier;
  const builder = new SummaryBuilder(expectedCoveragePoints);
  const startedMs = clock.now().monotonicMs;
  let lastYieldMs = startedMs;
  for (let index = 0; index < seeds && signal?.aborted !== true; index += stride) {
    builder.add(await run(generate(seedName(from + index))));
    const nowMs = clock.now().monotonicMs;
    if (nowMs - lastYieldMs < YIELD_INTERVAL_MS) continue;
    lastYieldMs = nowMs;
    onProgress?.(builder.summary(nowMs - startedMs));
    await new Promise<void>((resolve) => clock.endOfTurn(resolve));
  }
  return builder.summary(clock.now().monotonicMs - startedMs);
}
