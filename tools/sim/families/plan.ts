import { z } from "zod";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { FAMILIES_WORKLOAD, parsePlanForWorkload } from "../plans/base-plan.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import { type ShrinkSteps, shorterVersionsOfFault } from "../runner/shrink.ts";

export const MAX_KEYS = 12;
const ROUNDS = 3;
const LONG_FAULT_MS = 20_000;
const GRACEFUL_FAULTS = ["join", "drain", "leave", "replace", "rollout", "list", "badList"] as const;
/** Only these faults may lose a state, or give a key two runs. */
const NODE_FAULTS = ["crash", "cut", "pause", "disconnect"] as const;
const BASIC_FAULTS = [...GRACEFUL_FAULTS, ...NODE_FAULTS, "brokenNode", "brokenKey", "fail"] as const;
/** How the callbacks of one key, one node or all jobs fail for a while. See `startJob`. */
export const JOB_FAULTS = [
  "startRejects",
  "startHangs",
  "handleRejects",
  "stopRejects",
  "failAtOnce",
  "failAndHang",
  "failAndReturn",
  "failLater",
  "failInHandle",
  "failInStop",
] as const;
export type JobFaultKind = (typeof JOB_FAULTS)[number];

const milliseconds = z.number().min(0);

const faultSchema = z.object({
  kind: z.enum([...BASIC_FAULTS, ...JOB_FAULTS]),
  /** The faults of a round overlap. The next round begins when the jobs are balanced again. */
  round: z.int().min(0),
  /** Counts from the start of the round. */
  atMs: milliseconds,
  forMs: milliseconds,
  /** Selects among the hosts, oldest first, so 0 is the planner. */
  node: z.int().min(0),
  /** Selects a key, a kind of bad list, the jobs that fail, or with its bits the keys of a new list. */
  choice: z.int().min(0),
});
export type FamilyFault = z.infer<typeof faultSchema>;

const planSchema = z.object({
  format: z.literal(1),
  workload: z.literal(FAMILIES_WORKLOAD),
  seed: z.string(),
  strict: z.boolean(),
  /** How long the user's callbacks take. */
  startMs: milliseconds,
  stopMs: milliseconds,
  keysMs: milliseconds,
  /** If set, jobs get messages, and the time of each callback varies up to its maximum. */
  unreliable: z.object({ hasHandler: z.boolean(), handleMs: milliseconds }).optional(),
  maxJobsPerNode: z.int().min(1).optional(),
  concurrentMoves: z.int().min(1).optional(),
  /** The nodes' `limits.singletonMs`, or 0 for none. */
  singletonMs: milliseconds,
  delayMs: z.tuple([milliseconds, milliseconds]),
  restAtMs: milliseconds,
  operations: z.array(z.never()),
  faults: z.array(faultSchema),
});
export type FamilyTestPlan = z.infer<typeof planSchema>;

/** @throws SyntaxError if the text is not JSON; Error if it is not a valid families plan */
export function parseFamilyTestPlan(text: string): FamilyTestPlan {
  return parsePlanForWorkload(text, planSchema, FAMILIES_WORKLOAD);
}

export function isGracefulFault({ kind }: FamilyFault): boolean {
  return GRACEFUL_FAULTS.some((graceful) => graceful === kind);
}

export function isNodeFault({ kind }: FamilyFault): boolean {
  return NODE_FAULTS.some((each) => each === kind);
}

export function generateFamilyTestPlan(seed: string): FamilyTestPlan {
  const plan = generateQuickPlan(seed);
  const picker = new RandomPicker(new SeededRandom(seed).fork("jobs"));
  return picker.trueWithProbability(0.6) ? withUnreliableJobs(plan, picker) : plan;
}

function withUnreliableJobs(plan: FamilyTestPlan, picker: RandomPicker): FamilyTestPlan {
  const keepsNodeFaults = picker.trueWithProbability(0.25);
  const faults = plan.faults.map((fault) =>
    isNodeFault(fault) && !keepsNodeFaults ? { ...fault, kind: picker.pickOneOf(GRACEFUL_FAULTS) } : fault,
  );
  for (let round = 0; round < ROUNDS; round += 1) {
    // The nodes may begin to change when the jobs are already in a long backoff.
    const leadMs = picker.integerOnLogScale(100, 30_000);
    for (const fault of faults) if (fault.round === round) fault.atMs += leadMs;
    for (let count = picker.integerBetween(0, 2); count > 0; count -= 1)
      faults.push({
        kind: picker.pickOneOf(JOB_FAULTS),
        round,
        atMs: picker.integerBetween(0, 2_000),
        forMs: picker.integerOnLogScale(1_000, 60_000),
        node: picker.integerBetween(0, 2),
        choice: picker.integerBetween(0, 2 ** MAX_KEYS - 1),
      });
  }
  return {
    ...plan,
    startMs: picker.integerOnLogScale(10, 12_000),
    stopMs: picker.integerOnLogScale(10, 8_000),
    unreliable: {
      hasHandler: picker.trueWithProbability(0.8),
      handleMs: picker.integerOnLogScale(10, 5_000),
    },
    singletonMs: picker.pickOneOf([0, 0, plan.singletonMs]),
    delayMs: [0.2, picker.integerOnLogScale(2, 400)],
    // The first three nodes always have room for all keys.
    ...(picker.trueWithProbability(0.3) && { maxJobsPerNode: picker.integerBetween(MAX_KEYS / 3, 8) }),
    ...(picker.trueWithProbability(0.4) && { concurrentMoves: picker.integerBetween(2, 6) }),
    restAtMs: Math.max(...faults.map(({ atMs, forMs }) => atMs + forMs)),
    faults,
  };
}

/** Its callbacks and its network are quick, so the time of each failover can be checked. */
function generateQuickPlan(seed: string): FamilyTestPlan {
  const picker = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const faults = Array.from({ length: ROUNDS }, (_, round) => generateRound(picker, round)).flat();
  return {
    format: 1,
    workload: FAMILIES_WORKLOAD,
    seed,
    strict: picker.trueWithProbability(0.5),
    startMs: picker.pickOneOf([0, 0, 200]),
    stopMs: picker.pickOneOf([0, 0, 300]),
    keysMs: picker.pickOneOf([0, 300]),
    singletonMs: 30_000,
    delayMs: [0.2, picker.pickOneOf([1, 5, 40])],
    restAtMs: Math.max(...faults.map(({ atMs, forMs }) => atMs + forMs)),
    operations: [],
    faults,
  };
}

function generateRound(picker: RandomPicker, round: number): FamilyFault[] {
  const fault = (kind: FamilyFault["kind"], atMs = 0, forMs = LONG_FAULT_MS): FamilyFault => ({
    ...{ kind, round, atMs, forMs },
    node: picker.pickOneOf([0, 0, 1, 2]),
    choice: picker.integerBetween(0, 2 ** MAX_KEYS - 1),
  });
  if (picker.trueWithProbability(0.4)) {
    const single = fault(picker.pickOneOf(BASIC_FAULTS));
    return picker.trueWithProbability(0.4) ? [fault("badList"), single] : [single];
  }
  const kinds = picker.trueWithProbability(0.4) ? GRACEFUL_FAULTS : BASIC_FAULTS;
  const spanMs = picker.pickOneOf([20, 500, 5_000]);
  return Array.from({ length: picker.integerBetween(2, 4) }, () =>
    fault(
      picker.pickOneOf(kinds),
      picker.integerBetween(0, spanMs),
      picker.integerBetween(1, picker.pickOneOf([2_000, LONG_FAULT_MS])),
    ),
  );
}

export const FAMILY_SHRINK_STEPS: ShrinkSteps<FamilyTestPlan> = {
  wholePlanSimplifications: Object.entries({
    ...{ startMs: 0, stopMs: 0, keysMs: 0, singletonMs: 0 },
    ...{ maxJobsPerNode: undefined, concurrentMoves: undefined },
  }).map(
    ([field, value]) =>
      (plan) =>
        Reflect.get(plan, field) === value ? undefined : { ...plan, [field]: value },
  ),
  plansWithLowerNodeIndexes: () => [],
  shrinkFault: shorterVersionsOfFault,
  shrinkOperation: () => [],
};
