import { z } from "zod";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { faultSchema, type PlannedClusterFault } from "../durable-objects/plan.ts";
import { parsePlanForWorkload, RECOVERY_WORKLOAD } from "../plans/base-plan.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import {
  planEndTimeMs,
  type ShrinkSteps,
  shortenPlanToEndTime,
  shorterVersionsOfFault,
} from "../runner/shrink.ts";

export const NODE_COUNT = 3;
/** The load starts when the nodes have discovered each other. */
const LOAD_AT_MS = 2_000;
const LOAD_KINDS = ["names", "strictNames"] as const;

const millisecondsSchema = z.number().min(0);

/** From `atMs` until the run ends, the nodes take turns to start a request, which waits for one name and holds it. */
const loadSchema = z.object({
  kind: z.enum(LOAD_KINDS),
  atMs: millisecondsSchema,
  everyMs: z.number().min(1),
  holdMs: millisecondsSchema,
});
export type PlannedLoad = z.infer<typeof loadSchema>;

const testPlanSchema = z.object({
  format: z.literal(1),
  workload: z.literal(RECOVERY_WORKLOAD),
  seed: z.string(),
  delayMs: z.tuple([millisecondsSchema, millisecondsSchema]),
  restAtMs: millisecondsSchema,
  operations: z.array(loadSchema),
  faults: z.array(faultSchema),
});
export type RecoveryTestPlan = z.infer<typeof testPlanSchema>;

/** @throws SyntaxError if the text is not JSON; Error if it is not a valid recovery plan */
export function parseRecoveryTestPlan(text: string): RecoveryTestPlan {
  return parsePlanForWorkload(text, testPlanSchema, RECOVERY_WORKLOAD);
}

export function generateRecoveryTestPlan(seed: string): RecoveryTestPlan {
  const picker = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const operations = LOAD_KINDS.map((kind) => {
    const everyMs = picker.pickOneOf([60, 120, 240]);
    return { kind, atMs: LOAD_AT_MS, everyMs, holdMs: everyMs / 3 };
  });
  const faults = Array.from({ length: picker.integerBetween(1, 3) }, () =>
    generateFault(picker, picker.pickOneOf(operations)),
  );
  return {
    format: 1,
    workload: RECOVERY_WORKLOAD,
    seed,
    delayMs: [0.2, picker.pickOneOf([1, 3])],
    restAtMs: Math.max(...faults.map(({ atMs, forMs }) => atMs + forMs)),
    operations,
    faults: faults.sort((one, other) => one.atMs - other.atMs),
  };
}

/** The fault hits a node when it should hold the load's name, because a stuck holder causes the longest backlog. */
function generateFault(picker: RandomPicker, { atMs, everyMs, holdMs }: PlannedLoad): PlannedClusterFault {
  const kind = picker.pickOneOf(["crash", "pause", "disconnect", "cut"] as const);
  const request = picker.integerBetween(5, 20);
  const common = {
    atMs: atMs + request * everyMs + holdMs - 1,
    forMs: picker.integerBetween(1_000, 10_000),
    node: request % NODE_COUNT,
  };
  return kind === "cut" ? { kind, ...common, leases: true } : { kind, ...common };
}

export const RECOVERY_SHRINK_STEPS: ShrinkSteps<RecoveryTestPlan> = {
  wholePlanSimplifications: [(plan) => shortenPlanToEndTime(plan, planEndTimeMs(plan))],
  plansWithLowerNodeIndexes: () => [],
  shrinkFault: shorterVersionsOfFault,
  shrinkOperation: () => [],
};
