import { z } from "zod";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { FAMILIES_WORKLOAD, parsePlanForWorkload } from "../plans/base-plan.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import { type ShrinkSteps, shorterVersionsOfFault } from "../runner/shrink.ts";

export const MAX_KEYS = 12;
const ROUNDS = 3;
const LONG_FAULT_MS = 20_000;
/** These faults must never lose a state, or give a key two runs. */
const GRACEFUL_FAULTS = ["join", "drain", "leave", "replace", "rollout", "list", "badList"] as const;
const ALL_FAULTS = [
  ...GRACEFUL_FAULTS,
  "crash",
  "cut",
  "pause",
  "disconnect",
  "brokenNode",
  "brokenKey",
  "fail",
] as const;

const milliseconds = z.number().min(0);

const faultSchema = z.object({
  kind: z.enum(ALL_FAULTS),
  /** The faults of a round overlap. The next round begins when the jobs are balanced again. */
  round: z.int().min(0),
  /** Counts from the start of the round. */
  atMs: milliseconds,
  forMs: milliseconds,
  /** Selects among the hosts, oldest first, so 0 is the planner. */
  node: z.int().min(0),
  /** Selects a key, a kind of bad list, or with its bits the keys of a new list. */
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

export function generateFamilyTestPlan(seed: string): FamilyTestPlan {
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
    const single = fault(picker.pickOneOf(ALL_FAULTS));
    return picker.trueWithProbability(0.4) ? [fault("badList"), single] : [single];
  }
  const kinds = picker.trueWithProbability(0.4) ? GRACEFUL_FAULTS : ALL_FAULTS;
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
  wholePlanSimplifications: (["startMs", "stopMs", "keysMs"] as const).map(
    (field) => (plan) => (plan[field] === 0 ? undefined : { ...plan, [field]: 0 }),
  ),
  plansWithLowerNodeIndexes: () => [],
  shrinkFault: shorterVersionsOfFault,
  shrinkOperation: () => [],
};
