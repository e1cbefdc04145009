import { z } from "zod";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { JOB_POSITIONS } from "../cluster/busy-process-clock.ts";
import { parsePlanForWorkload, STREAMS_WORKLOAD } from "../plans/base-plan.ts";
import { compareByTime } from "../plans/generate.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import { type ShrinkSteps, shorterVersionsOfFault } from "../runner/shrink.ts";

export const NODE_COUNT = 3;
/** By this time, the nodes know each other. */
export const SETUP_AT_MS = 2_000;
const MAX_OUTAGE_MS = 10_000;
const OUTAGES = ["disconnect", "unnoticedDisconnect", "split", "pause", "loss"] as const;

const milliseconds = z.number().min(0);
const nodeIndex = z.int().min(0).lt(NODE_COUNT);

const readerSchema = z.object({
  node: nodeIndex,
  /** Counts from the start of the stream. */
  afterMs: milliseconds,
  byName: z.boolean(),
  start: z.int().min(0),
  /** How long the loop takes for its first item, and for each other one. */
  firstMs: milliseconds,
  eachMs: milliseconds,
  /** The loop breaks after this many items, and a new one resumes on the next node. */
  resume: z.object({ items: z.int().min(1), afterMs: milliseconds }).optional(),
  abortAfterMs: milliseconds.optional(),
});
export type PlannedReader = z.infer<typeof readerSchema>;

/** The source yields `count` items, and sleeps for `everyMs` before each `burst` of them. */
const streamSchema = z.object({
  kind: z.literal("stream"),
  atMs: z.number().min(SETUP_AT_MS),
  node: nodeIndex,
  count: z.int().min(0),
  burst: z.int().min(1),
  everyMs: milliseconds,
  end: z.enum(["done", "threw", "silent"]),
  itemBytes: z.int().min(1),
  bufferBytes: z.int().min(1),
  lingerMs: milliseconds,
  readers: z.array(readerSchema),
});
export type PlannedStream = z.infer<typeof streamSchema>;

const faultFields = { atMs: z.number().min(SETUP_AT_MS), forMs: milliseconds, node: nodeIndex };
const faultSchema = z.discriminatedUnion("kind", [
  /** A `loss` drops the frames to the next node. `forMs` is the deadline of a drain. A node that has gone never returns. */
  z.object({ kind: z.enum([...OUTAGES, "kill", "drain"]), ...faultFields }),
  z.object({
    kind: z.literal("busy"),
    ...faultFields,
    jobMs: z.number().positive(),
    position: z.enum(JOB_POSITIONS),
  }),
]);
export type StreamFault = z.infer<typeof faultSchema>;

const planSchema = z.object({
  format: z.literal(1),
  workload: z.literal(STREAMS_WORKLOAD),
  seed: z.string(),
  delayMs: z.tuple([milliseconds, milliseconds]),
  restAtMs: milliseconds,
  operations: z.array(streamSchema),
  faults: z.array(faultSchema),
});
export type StreamTestPlan = z.infer<typeof planSchema>;

/** @throws SyntaxError if the text is not JSON; Error if it is not a valid streams plan */
export function parseStreamTestPlan(text: string): StreamTestPlan {
  return parsePlanForWorkload(text, planSchema, STREAMS_WORKLOAD);
}

export function generateStreamTestPlan(seed: string): StreamTestPlan {
  const picker = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const faults = generateFaults(picker);
  const edgesMs = [6_000, ...faults.map(({ atMs }) => atMs)];
  const operations = Array.from({ length: picker.integerBetween(3, 6) }, () =>
    generateStream(
      picker,
      picker.pickOneOf(edgesMs) - picker.integerBetween(1, picker.pickOneOf([300, 3_000])),
    ),
  );
  return {
    format: 1,
    workload: STREAMS_WORKLOAD,
    seed,
    delayMs: [0.2, picker.pickOneOf([2, 10, 40])],
    restAtMs: Math.max(...edgesMs, ...faults.map(({ atMs, forMs }) => atMs + forMs)),
    operations: operations.sort(compareByTime),
    faults: faults.sort(compareByTime),
  };
}

function generateFaults(picker: RandomPicker): StreamFault[] {
  const faults: StreamFault[] = [];
  let atMs = picker.integerBetween(6_000, 7_000);
  for (let left = picker.integerBetween(0, 3); left > 0; left -= 1) {
    const forMs = Math.min(
      MAX_OUTAGE_MS,
      picker.integerBetween(5, picker.pickOneOf([100, 3_000, 20_000, 20_000])),
    );
    const fields = { atMs, forMs, node: pickNode(picker) };
    const job = { jobMs: picker.pickOneOf([50, 500, 1_500]), position: picker.pickOneOf(JOB_POSITIONS) };
    const kind = picker.pickOneOf([...OUTAGES, "busy"] as const);
    faults.push(kind === "busy" ? { kind, ...fields, ...job } : { kind, ...fields });
    // The nodes must meet in between, or two outages would be one long one.
    atMs += forMs + picker.integerBetween(3_000, 8_000);
  }
  if (picker.trueWithProbability(0.5)) {
    const kind = picker.pickOneOf(["kill", "drain"] as const);
    const forMs = kind === "kill" ? 0 : picker.pickOneOf([5_000, 30_000]);
    faults.push({ kind, atMs: picker.integerBetween(6_000, atMs), forMs, node: pickNode(picker) });
  }
  return faults;
}

function generateStream(picker: RandomPicker, atMs: number): PlannedStream {
  const count = picker.pickOneOf([0, 1, 10, 40, 40, 100]);
  const burst = picker.pickOneOf([1, 7, 100]);
  const end = picker.pickOneOf(["done", "done", "threw", "silent"] as const);
  const itemBytes = picker.pickOneOf([8, 8, 600, 600, count > 10 ? 10_000 : 300_000]);
  const generateReader = (): PlannedReader => ({
    node: pickNode(picker),
    afterMs: picker.integerBetween(0, picker.pickOneOf([0, 200, 200, 5_000, 35_000])),
    byName: picker.trueWithProbability(0.3),
    start: picker.trueWithProbability(0.25) ? picker.integerBetween(0, count + 1) : 0,
    firstMs: picker.pickOneOf([0, 0, 0, 3_000, 35_000]),
    eachMs: picker.pickOneOf([0, 0, 10, 200]),
    ...(picker.trueWithProbability(0.3) && {
      resume: { items: picker.integerBetween(1, count + 1), afterMs: picker.pickOneOf([0, 1_000]) },
    }),
    ...((end === "silent" || picker.trueWithProbability(0.1)) && {
      abortAfterMs: picker.integerBetween(0, 40_000),
    }),
  });
  return {
    kind: "stream",
    atMs,
    node: pickNode(picker),
    count,
    burst,
    everyMs: Math.round(picker.pickOneOf([0, 4_000, 20_000]) / Math.ceil((count + 1) / burst)),
    end,
    itemBytes,
    bufferBytes: picker.pickOneOf([1, 4 * itemBytes, 20 * itemBytes, 1024 * 1024]),
    lingerMs: picker.pickOneOf([0, 0, 2_000, 15_000]),
    readers: Array.from({ length: picker.pickOneOf([0, 1, 1, 2, 3]) }, generateReader),
  };
}

function pickNode(picker: RandomPicker): number {
  return picker.integerBetween(0, NODE_COUNT - 1);
}

export const STREAM_SHRINK_STEPS: ShrinkSteps<StreamTestPlan> = {
  wholePlanSimplifications: [],
  plansWithLowerNodeIndexes: () => [],
  shrinkFault: shorterVersionsOfFault,
  shrinkOperation: (each) => [
    ...each.readers.map((reader) => ({ ...each, readers: each.readers.filter((other) => other !== reader) })),
    ...(each.count > 1 ? [{ ...each, count: each.count >> 1 }] : []),
  ],
};
