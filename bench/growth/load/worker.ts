// Measures one scenario at a tenth of its size and at its size, and prints both costs as JSON.
import { ok } from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import { Redis } from "ioredis";
import { processorMs } from "../../measuring/event-loop.ts";
import { summarize } from "../../results/statistics.ts";
import { BACKLOGS } from "./backlogs.ts";
import { LIMITS } from "./limits.ts";
import { type Servers, startPair } from "./pair.ts";
import type { Scenario } from "./scenario.ts";

export interface LoadOptions extends Servers {
  readonly name: string;
  readonly size: number;
  readonly quick: boolean;
}

export interface LoadCost {
  readonly itemUs: number;
  /** The most processor time between two turns of the event loop. */
  readonly stallMs: number;
  /** The heap per item, if the scenario measures it. */
  readonly itemBytes: number | undefined;
}

/** Short rounds are noisy, so they are repeated until one of these is reached. */
const ENOUGH = { rounds: 3, processorMs: 1_000 };
const MAX_WARM_UP_ITEMS = 10_000;
const SAMPLE_MS = 20;

const options: LoadOptions = JSON.parse(process.argv[2] ?? "{}");
const scenario = [...LIMITS, ...BACKLOGS].find(({ name }) => name === options.name);
ok(scenario);
const redis = options.redisPort === undefined ? undefined : new Redis(options.redisPort, "127.0.0.1");
const tenth = Math.round(options.size / 10);
// Otherwise the smaller size would pay for compiling the code, which would hide growth.
if (!options.quick) await measure(scenario, Math.min(tenth, MAX_WARM_UP_ITEMS));
console.log(JSON.stringify([await measure(scenario, tenth), await measure(scenario, options.size)]));
redis?.disconnect();

async function measure(scenario: Scenario, size: number): Promise<LoadCost> {
  const beganMs = processorMs();
  const rounds = [await runRound(scenario, size)];
  while (!options.quick && rounds.length < ENOUGH.rounds && processorMs() - beganMs < ENOUGH.processorMs)
    rounds.push(await runRound(scenario, size));
  return {
    itemUs: summarize(rounds.map(({ itemUs }) => itemUs)).median,
    stallMs: Math.max(...rounds.map(({ stallMs }) => stallMs)),
    itemBytes: rounds.at(-1)?.itemBytes,
  };
}

async function runRound(scenario: Scenario, size: number): Promise<LoadCost> {
  await using pair = await startPair(options);
  const emptyBytes = liveHeapBytes();
  let itemBytes: number | undefined;
  let beganMs = await totalProcessorMs();
  let sampledMs = processorMs();
  let stallMs = 0;
  const sampler = setInterval(() => {
    stallMs = Math.max(stallMs, processorMs() - sampledMs);
    sampledMs = processorMs();
  }, SAMPLE_MS);
  await scenario.run(pair, size, () => {
    const pausedMs = processorMs();
    itemBytes = (liveHeapBytes() - emptyBytes) / size;
    // The forced garbage collection counts neither as cost nor as a stall.
    const collectionMs = processorMs() - pausedMs;
    beganMs += collectionMs;
    sampledMs += collectionMs;
  });
  await setTimeout(SAMPLE_MS);
  clearInterval(sampler);
  return { itemUs: (((await totalProcessorMs()) - beganMs) * 1_000) / size, stallMs, itemBytes };
}

function liveHeapBytes(): number {
  ok(globalThis.gc);
  globalThis.gc();
  return process.memoryUsage().heapUsed;
}

/** Includes the time of Redis, which runs the lease scripts. */
async function totalProcessorMs(): Promise<number> {
  const times = ((await redis?.info("cpu")) ?? "").matchAll(/^used_cpu_(?:sys|user):([\d.]+)/gm);
  return [...times].reduce((sum, [, seconds]) => sum + Number(seconds) * 1_000, processorMs());
}
