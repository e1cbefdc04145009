import { z } from "zod";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { faultSchema, type PlannedClusterFault } from "../durable-objects/plan.ts";
import { CHANNELS_WORKLOAD, parsePlanForWorkload } from "../plans/base-plan.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import {
  planEndTimeMs,
  type ShrinkSteps,
  shortenPlanToEndTime,
  shorterVersionsOfFault,
} from "../runner/shrink.ts";

export const NODE_COUNT = 3;
export const CLIENT_COUNT = 4;
/** A `historyBytes` limit large enough that no test plan reaches it. */
export const LARGE_MESSAGE_HISTORY_BYTES = 262_144;
/** Operations start at this time, when the nodes have discovered each other. */
const FIRST_OPERATION_AT_MS = 1_000;

const millisecondsSchema = z.number().min(0);
const nodeIndexSchema = z.int().min(0).lt(NODE_COUNT);
const clientIndexSchema = z.int().min(0).lt(CLIENT_COUNT);
const countSchema = z.int().min(1);

const operationSchema = z.discriminatedUnion("kind", [
  z.object({
    kind: z.literal("broadcast"),
    atMs: millisecondsSchema,
    node: nodeIndexSchema,
    count: countSchema,
  }),
  z.object({
    kind: z.literal("call"),
    atMs: millisecondsSchema,
    client: clientIndexSchema,
    count: countSchema,
  }),
  /** The client loses its connection, and reconnects to `node` after `afterMs`. */
  z.object({
    kind: z.literal("rejoin"),
    atMs: millisecondsSchema,
    client: clientIndexSchema,
    node: nodeIndexSchema,
    afterMs: millisecondsSchema,
  }),
  /** The client resends its first successful call, however old that call is. */
  z.object({ kind: z.literal("repeat"), atMs: millisecondsSchema, client: clientIndexSchema }),
]);
export type ChannelOperation = z.infer<typeof operationSchema>;

const testPlanSchema = z.object({
  format: z.literal(1),
  workload: z.literal(CHANNELS_WORKLOAD),
  seed: z.string(),
  isStored: z.boolean(),
  historyBytes: countSchema,
  delayMs: z.tuple([millisecondsSchema, millisecondsSchema]),
  restAtMs: millisecondsSchema,
  operations: z.array(operationSchema),
  faults: z.array(faultSchema),
});
export type ChannelTestPlan = z.infer<typeof testPlanSchema>;

/** @throws SyntaxError if the text is not JSON; Error if it is not a valid channels plan */
export function parseChannelTestPlan(text: string): ChannelTestPlan {
  return parsePlanForWorkload(text, testPlanSchema, CHANNELS_WORKLOAD);
}

export const CHANNEL_PLAN_SHRINK_STEPS: ShrinkSteps<ChannelTestPlan> = {
  wholePlanSimplifications: [(plan) => shortenPlanToEndTime(plan, planEndTimeMs(plan))],
  plansWithLowerNodeIndexes: () => [],
  shrinkFault: shorterVersionsOfFault,
  shrinkOperation: (each) => ("count" in each && each.count > 1 ? [{ ...each, count: 1 }] : []),
};

export function generateChannelTestPlan(seed: string): ChannelTestPlan {
  const picker = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const isStored = picker.trueWithProbability(0.65);
  const restAtMs = picker.integerBetween(4_000, 25_000);
  const kinds = picker.pickOneOf([
    ["drain"],
    ["drain", "crash"],
    FAULT_KINDS,
    FAULT_KINDS,
    FAULT_KINDS,
  ] as const);
  const maxDelayMs = picker.pickOneOf([1, 5, 20]);
  const rolling = picker.trueWithProbability(0.4)
    ? generateFaultOnEachNode(picker, restAtMs, maxDelayMs)
    : undefined;
  const faults =
    rolling?.faults ??
    Array.from({ length: picker.pickOneOf([1, 1, 2, 3, 5]) }, () =>
      generateFault(picker, picker.pickOneOf(kinds), restAtMs),
    ).filter(({ kind }) => isStored || kind !== "store");
  // Operations come in bursts, many of them around the start or end of a fault, to provoke races.
  const edges = faults.flatMap(({ atMs, forMs }) => [atMs, atMs + forMs]).filter((atMs) => atMs < restAtMs);
  const operations = Array.from({ length: picker.integerBetween(2, 16) }, () => {
    const atMs =
      edges.length > 0 && picker.trueWithProbability(0.4)
        ? picker.pickOneOf(edges)
        : picker.integerBetween(FIRST_OPERATION_AT_MS, restAtMs);
    const spreadMs = picker.pickOneOf([5, 30, 500]);
    return Array.from({ length: picker.integerBetween(1, 8) }, () =>
      generateOperation(picker, Math.min(restAtMs, atMs + picker.integerBetween(-spreadMs, spreadMs))),
    );
  }).flat();
  operations.push(...(rolling?.operations ?? []));
  // A late repeat, behind many newer calls.
  if (restAtMs > 20_000 && picker.trueWithProbability(0.5))
    operations.push(
      { kind: "call", atMs: FIRST_OPERATION_AT_MS, client: 0, count: 40 },
      { kind: "call", atMs: restAtMs - 2_000, client: 1, count: 70 },
      { kind: "repeat", atMs: restAtMs - 500, client: 0 },
    );
  // The last client disconnects while the message log is still empty, and reconnects at the end.
  const away = {
    kind: "rejoin",
    atMs: FIRST_OPERATION_AT_MS,
    client: CLIENT_COUNT - 1,
    node: 0,
    afterMs: restAtMs,
  } as const;
  const isNotRejoinOfAwayClient = (each: ChannelOperation): boolean =>
    each.kind !== "rejoin" || each.client !== away.client;
  const allOperations =
    !isStored && picker.trueWithProbability(0.5)
      ? [away, ...operations.filter(isNotRejoinOfAwayClient)]
      : operations;
  return {
    format: 1,
    workload: CHANNELS_WORKLOAD,
    seed,
    isStored,
    historyBytes: picker.pickOneOf([400, LARGE_MESSAGE_HISTORY_BYTES, LARGE_MESSAGE_HISTORY_BYTES]),
    delayMs: [0.2, maxDelayMs],
    restAtMs,
    operations: allOperations.sort((one, other) => one.atMs - other.atMs),
    faults: faults.sort((one, other) => one.atMs - other.atMs),
  };
}

/**
 * Injects the same fault into each node in turn, so that it also hits the objects' owners, while broadcasts and calls
 * are in flight.
 */
function generateFaultOnEachNode(
  picker: RandomPicker,
  restAtMs: number,
  maxDelayMs: number,
): Pick<ChannelTestPlan, "faults" | "operations"> {
  const kind = picker.pickOneOf(["crash", "crash", "cut", "disconnect"] as const);
  const stepMs = Math.floor((restAtMs - FIRST_OPERATION_AT_MS) / NODE_COUNT);
  const forMs = picker.integerBetween(20, picker.pickOneOf([100, stepMs - 200]));
  const faults: PlannedClusterFault[] = [];
  const operations: ChannelOperation[] = [];
  for (let node = 0; node < NODE_COUNT; node += 1) {
    const atMs = FIRST_OPERATION_AT_MS + node * stepMs + 100;
    faults.push({ ...generateFault(picker, kind, restAtMs), atMs, forMs, ...{ node } });
    for (let client = 0; client < CLIENT_COUNT; client += 1) {
      const pickTimeJustBefore = (): number => atMs - picker.integerBetween(0, maxDelayMs + 10);
      operations.push(
        { kind: "broadcast", atMs: pickTimeJustBefore(), node: client % NODE_COUNT, count: 1 },
        { kind: "call", atMs: pickTimeJustBefore(), client, count: 1 },
        { kind: "call", atMs: atMs + forMs + picker.integerBetween(-20, 50), client, count: 1 },
        {
          kind: "rejoin",
          atMs: atMs + forMs + 100,
          client,
          node: picker.integerBetween(0, NODE_COUNT - 1),
          afterMs: 0,
        },
      );
    }
  }
  return { faults, operations };
}

function generateOperation(picker: RandomPicker, atMs: number): ChannelOperation {
  const [node, client] = [
    picker.integerBetween(0, NODE_COUNT - 1),
    picker.integerBetween(0, CLIENT_COUNT - 1),
  ];
  const count = picker.pickOneOf([1, 1, 1, 2, 6]);
  return picker.pickOneOf<ChannelOperation>([
    { kind: "broadcast", atMs, node, count },
    { kind: "call", atMs, client, count },
    {
      kind: "rejoin",
      atMs,
      client,
      node,
      afterMs: picker.integerBetween(0, picker.pickOneOf([0, 0, 50, 8_000])),
    },
  ]);
}

const FAULT_KINDS = ["drain", "crash", "cut", "cut", "pause", "disconnect", "deaf", "clog", "store"] as const;
const STORAGE_FAULT_KINDS = ["stall", "refuse", "loseAnswers", "slow", "double", "rob"] as const;

function generateFault(
  picker: RandomPicker,
  kind: (typeof FAULT_KINDS)[number],
  restAtMs: number,
): PlannedClusterFault {
  const forMs = picker.integerBetween(1, picker.pickOneOf([300, 8_000, 15_000]));
  const timing = { atMs: picker.integerBetween(FIRST_OPERATION_AT_MS, restAtMs), forMs };
  const node = picker.integerBetween(0, NODE_COUNT - 1);
  const to = (node + picker.integerBetween(1, NODE_COUNT - 1)) % NODE_COUNT;
  if (kind === "store") return { kind, ...timing, what: picker.pickOneOf(STORAGE_FAULT_KINDS) };
  if (kind === "cut") return { kind, ...timing, node, leases: false };
  if (kind === "deaf") return { kind, ...timing, node, to, share: picker.pickOneOf([0.3, 1]) };
  if (kind === "clog") return { kind, ...timing, node, to, byMs: picker.integerBetween(5, 500) };
  return { kind, ...timing, node };
}
