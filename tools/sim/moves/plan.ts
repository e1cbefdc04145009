import { z } from "zod";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { faultSchema } from "../durable-objects/plan.ts";
import { MOVES_WORKLOAD, parsePlanForWorkload } from "../plans/base-plan.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import { type ShrinkSteps, shorterVersionsOfFault } from "../runner/shrink.ts";

/** Node 0 only sends. The others are also candidates for the name. */
export const NODE_COUNT = 4;
/** By this time, the name has its first holder. */
const FIRST_FAULT_AT_MS = 4_000;
const MAX_GRACEFUL_CLOG_MS = 300;
const NAME_KINDS = ["singleton", "strictSingleton", "strictName"] as const;
const GRACEFUL_FAULTS = ["leave", "replace", "drain", "drain", "clog"] as const;
const ALL_FAULTS = [...GRACEFUL_FAULTS, "crash", "cut", "pause", "disconnect", "deaf"] as const;

const milliseconds = z.number().min(0);
const nodeIndex = z.int().min(0).lt(NODE_COUNT);

/** `node` sends `count` messages, one every `everyMs`. `mixed` alternates sends and calls. */
const trafficSchema = z.object({
  kind: z.enum(["send", "call", "mixed"]),
  atMs: milliseconds,
  node: nodeIndex,
  count: z.int().min(1),
  everyMs: milliseconds,
});
export type Traffic = z.infer<typeof trafficSchema>;

/** The node gives the name up and applies again. For a strict name, `leave` releases the lease and `replace` ends the process. */
const moveSchema = z.object({
  kind: z.enum(["leave", "replace"]),
  atMs: milliseconds,
  forMs: milliseconds,
  node: nodeIndex,
});

const planSchema = z.object({
  format: z.literal(1),
  workload: z.literal(MOVES_WORKLOAD),
  seed: z.string(),
  nameKind: z.enum(NAME_KINDS),
  /** How long the holder's callbacks take. */
  startMs: milliseconds,
  handleMs: milliseconds,
  stopMs: milliseconds,
  delayMs: z.tuple([milliseconds, milliseconds]),
  restAtMs: milliseconds,
  operations: z.array(trafficSchema),
  /** With `ofHolder`, a fault hits the node of the latest holder instead of `node`. */
  faults: z.array(z.union([faultSchema, moveSchema]).and(z.object({ ofHolder: z.boolean() }))),
});
export type MoveTestPlan = z.infer<typeof planSchema>;
export type MoveFault = MoveTestPlan["faults"][number];

/** @throws SyntaxError if the text is not JSON; Error if it is not a valid moves plan */
export function parseMoveTestPlan(text: string): MoveTestPlan {
  return parsePlanForWorkload(text, planSchema, MOVES_WORKLOAD);
}

export function isGracefulFault(fault: MoveFault): boolean {
  if (fault.kind === "clog") return fault.byMs <= MAX_GRACEFUL_CLOG_MS;
  if (fault.kind === "drain") return fault.deadlineMs === undefined;
  return fault.kind === "leave" || fault.kind === "replace";
}

export function generateMoveTestPlan(seed: string): MoveTestPlan {
  const picker = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const isGraceful = picker.trueWithProbability(0.6);
  const maxDelayMs = picker.pickOneOf([1, 5, 20, 80]);
  let atMs = FIRST_FAULT_AT_MS;
  const faults = Array.from({ length: picker.integerBetween(1, 5) }, () => {
    atMs += picker.integerBetween(0, picker.pickOneOf([4 * maxDelayMs, 700, 3_000]));
    return generateFault(picker, atMs, isGraceful);
  });
  // Most messages are under way when a fault starts or ends.
  const edges = faults.flatMap(({ atMs, forMs }) => [atMs, atMs, atMs, atMs + forMs]);
  const operations = edges.map((edgeMs) => ({
    kind: picker.pickOneOf(["send", "call", "mixed"] as const),
    atMs: edgeMs - picker.integerBetween(0, 4 * maxDelayMs),
    node: picker.integerBetween(0, NODE_COUNT - 1),
    count: picker.pickOneOf([1, 8, 24]),
    everyMs: picker.pickOneOf([0, maxDelayMs / 4, maxDelayMs, 50]),
  }));
  // A node's last messages before it leaves are the hardest to keep.
  for (const { atMs } of faults.filter(({ kind }) => kind === "drain"))
    for (let node = 0; node < NODE_COUNT; node += 1)
      operations.push({ kind: "send", atMs: atMs - 0.5, node, count: picker.pickOneOf([2, 12]), everyMs: 0 });
  return {
    format: 1,
    workload: MOVES_WORKLOAD,
    seed,
    nameKind: picker.pickOneOf(NAME_KINDS),
    startMs: picker.pickOneOf([0, 0, 200]),
    handleMs: picker.pickOneOf([0, 0, 2, 20]),
    stopMs: picker.pickOneOf([0, 0, 500]),
    delayMs: [0.2, maxDelayMs],
    restAtMs: Math.max(...edges) + 2_000,
    operations: operations.sort((one, other) => one.atMs - other.atMs),
    faults,
  };
}

function generateFault(picker: RandomPicker, atMs: number, isGraceful: boolean): MoveFault {
  const kind = picker.pickOneOf(isGraceful ? GRACEFUL_FAULTS : ALL_FAULTS);
  const node = picker.integerBetween(0, NODE_COUNT - 1);
  const to = (node + picker.integerBetween(1, NODE_COUNT - 1)) % NODE_COUNT;
  const forMs = picker.integerBetween(1, picker.pickOneOf([50, 2_000, isGraceful ? 2_000 : 18_000]));
  const common = { atMs, forMs, node, ofHolder: picker.trueWithProbability(0.7) };
  if (kind === "cut") return { kind, ...common, leases: picker.trueWithProbability(0.5) };
  if (kind === "deaf") return { kind, ...common, to, share: picker.pickOneOf([0.3, 1]) };
  if (kind === "clog")
    return { kind, ...common, to, byMs: picker.integerBetween(5, isGraceful ? MAX_GRACEFUL_CLOG_MS : 3_000) };
  if (kind === "drain" && !isGraceful) return { kind, ...common, deadlineMs: picker.integerBetween(0, 600) };
  return { kind, ...common };
}

export const MOVE_SHRINK_STEPS: ShrinkSteps<MoveTestPlan> = {
  wholePlanSimplifications: (["startMs", "handleMs", "stopMs"] as const).map(
    (field) => (plan) => (plan[field] === 0 ? undefined : { ...plan, [field]: 0 }),
  ),
  plansWithLowerNodeIndexes: () => [],
  shrinkFault: shorterVersionsOfFault,
  shrinkOperation: (each) =>
    each.count > 1 ? [1, each.count >> 1].map((count) => ({ ...each, count })) : [],
};
