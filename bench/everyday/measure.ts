import { setImmediate as nextTurn } from "node:timers/promises";
import { type Summary, summarize } from "../results/statistics.ts";
import type { Stage } from "./stage.ts";
import type { Operation, Row } from "./suite.ts";

/** All times are processor time. */
const ROUND_MS = 40;
/** Code that V8 has not compiled yet can be ten times as slow, so a warm-up goes on while each round gains this much. */
const WARM_UP = { gain: 1.2, longestMs: 1_280 } as const;
/** Operations run in batches of about this length, and the churn runs between them. */
const BATCH_MS = 2;
const ROUNDS = 5;
/** An operation that takes longer, such as a command, gets fewer rounds. */
const SLOW = { ms: 200, rounds: 3 } as const;

export interface Measured {
  readonly name: string;
  readonly beside: string;
  /** The medians of one operation, in µs. */
  readonly ours: number;
  readonly baseline: number;
  /** Over the rounds. */
  readonly ratio: Summary;
}

/** Lets both sides take turns. A quick run does each operation once. */
export async function measure(stage: Stage, row: Row, isQuick: boolean): Promise<Measured> {
  const ours = roundsOf(stage, row.ours, `"${row.name}"`, true);
  const baseline = roundsOf(stage, row.baseline, `The baseline of "${row.name}"`, !row.isBaselineQuiet);
  let count = 1;
  if (!isQuick) {
    count = isSlow(await warmUp(ours)) ? SLOW.rounds : ROUNDS;
    await warmUp(baseline);
  }
  const durationMs = isQuick ? 0 : ROUND_MS;
  const rounds: { readonly ours: number; readonly baseline: number }[] = [];
  while (rounds.length < count)
    rounds.push({ ours: await ours(durationMs), baseline: await baseline(durationMs) });
  return {
    name: row.name,
    beside: row.beside,
    ours: summarize(rounds.map((each) => each.ours)).median,
    baseline: summarize(rounds.map((each) => each.baseline)).median,
    ratio: summarize(rounds.map((each) => each.ours / each.baseline)),
  };
}

/** Runs ever longer rounds until the cost no longer falls, and returns that of the last one. */
async function warmUp(run: (durationMs: number) => Promise<number>): Promise<number> {
  let former = Number.POSITIVE_INFINITY;
  for (let durationMs = ROUND_MS; ; durationMs *= 2) {
    const cost = await run(durationMs);
    if (isSlow(cost) || cost * WARM_UP.gain > former || durationMs >= WARM_UP.longestMs) return cost;
    former = cost;
  }
}

function isSlow(microseconds: number): boolean {
  return microseconds > 1_000 * SLOW.ms;
}

/** Returns a function that repeats the operation for a time, and returns the µs of one. */
function roundsOf(stage: Stage, operation: Operation, label: string, hasChurn: boolean) {
  let item = 0;
  let batch = 1;
  const runBatch = async (): Promise<void> => {
    for (const end = item + batch; item < end; item += 1) {
      const result = operation(item);
      if (result !== true && !(await result)) throw new Error(`${label} had a wrong result.`);
    }
  };
  return async (durationMs: number): Promise<number> => {
    const firstItem = item;
    const stopChurn = hasChurn ? stage.startChurn() : undefined;
    const beganMs = stage.processorMs;
    do {
      const batchBeganMs = stage.processorMs;
      await runBatch();
      if (durationMs > 0 && stage.processorMs - batchBeganMs < BATCH_MS) batch *= 2;
      await nextTurn();
    } while (stage.processorMs - beganMs < durationMs);
    await stopChurn?.();
    // What an operation has only queued is part of its cost.
    await stage.settle();
    return (1_000 * (stage.processorMs - beganMs)) / (item - firstItem);
  };
}
