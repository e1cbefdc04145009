import { SeededRandom } from "../../../src/kernel/random.ts";
import { OBJECTS_WORKLOAD } from "../plans/base-plan.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import {
  type DurableObjectOperation,
  MAX_TOLERATED_NETWORK_DELAY_MS,
  type ObjectTestPlan,
  type PlannedClusterFault,
} from "./plan.ts";
import { applyRandomPlanTransforms } from "./plan-transforms.ts";
import { generateRareScenario, generateScriptedScenario } from "./scenarios.ts";

const OBJECT_KEYS = ["a", "b", "c", "d", "e", "f"];

/**
 * Plans without a store use only the first three fault kinds, because in-memory state survives only a graceful
 * shutdown.
 */
const FAULT_KINDS = [
  "drain",
  "deploy",
  "clog",
  "crash",
  "pause",
  "disconnect",
  "cut",
  "clock",
  "store",
  "store",
] as const;

/** The share of plans that get a scripted scenario in addition to their random operations. */
const SCRIPTED_SCENARIO_PROBABILITY = 0.3;
/** The share of plans with strict objects that get a rare scenario. These take longer to run. */
const RARE_SCENARIO_PROBABILITY = 0.15;

/** How long after the last fault an alarm may be due. */
const MAX_ALARM_DELAY_AFTER_FAULTS_MS = 20_000;

/** Generates a random plan, typically with many calls to a few objects while their owner nodes join and leave. */
export function generateObjectTestPlan(seed: string): ObjectTestPlan {
  const random = new SeededRandom(seed);
  const picker = new RandomPicker(random.fork("shape"));
  const nodes = picker.integerBetween(2, 4);
  const variant = picker.pickOneOf(["available", "strict", "memory"] as const);
  const faultsEndAtMs = picker.integerBetween(3_000, variant === "strict" ? 25_000 : 15_000);
  const keys = OBJECT_KEYS.slice(0, picker.integerBetween(1, OBJECT_KEYS.length));
  const operationPicker = new RandomPicker(random.fork("operations"));
  const count = operationPicker.integerBetween(5, 80);
  const operations = Array.from({ length: count }, () =>
    generateOperation(operationPicker, nodes, keys, faultsEndAtMs),
  ).flat();
  const faultPicker = new RandomPicker(random.fork("faults"));
  const faults = Array.from({ length: faultPicker.pickOneOf([0, 1, 1, 2, 3, 5]) }, () =>
    generateFault(faultPicker, nodes, variant, faultsEndAtMs),
  );
  const scenarioPicker = new RandomPicker(random.fork("scenes"));
  const hasScenario =
    variant !== "memory" && scenarioPicker.trueWithProbability(SCRIPTED_SCENARIO_PROBABILITY);
  const objectKey = OBJECT_KEYS[keys.length] ?? scenarioPicker.pickOneOf(keys);
  const isStronglyConsistent = variant === "strict";
  const scenarios = hasScenario
    ? [
        generateScriptedScenario(scenarioPicker, {
          nodeCount: nodes,
          objectKey,
          isStronglyConsistent,
          faultsEndAtMs,
        }),
      ]
    : [];
  const rarePicker = new RandomPicker(random.fork("rare scenes"));
  if (isStronglyConsistent && rarePicker.trueWithProbability(RARE_SCENARIO_PROBABILITY))
    scenarios.push(generateRareScenario(rarePicker, { nodeCount: nodes, objectKey, faultsEndAtMs }));
  return applyRandomPlanTransforms(random.fork("extras"), {
    format: 1,
    workload: OBJECTS_WORKLOAD,
    seed,
    nodes,
    variant,
    idleMs: picker.pickOneOf([500, 2_000, 60_000]),
    delayMs: [0.2, picker.pickOneOf([1, 5, 20])],
    restAtMs: Math.max(faultsEndAtMs, ...scenarios.map(({ endsAtMs }) => endsAtMs)),
    operations: [...operations, ...scenarios.flatMap((scenario) => scenario.operations)].sort(
      (one, other) => one.atMs - other.atMs,
    ),
    faults: [...faults, ...scenarios.flatMap((scenario) => scenario.faults)].sort(
      (one, other) => one.atMs - other.atMs,
    ),
  });
}

function generateOperation(
  picker: RandomPicker,
  nodes: number,
  keys: readonly string[],
  restAtMs: number,
): DurableObjectOperation[] {
  const asked = {
    atMs: picker.integerBetween(0, restAtMs),
    node: picker.integerBetween(0, nodes - 1),
    key: picker.pickOneOf(keys),
  };
  const roll = picker.nextFloat();
  if (roll < 0.15) return [{ kind: "read", ...asked }];
  if (roll < 0.22) {
    // Some alarms are due much later, so that the next owner has to find the alarm of a deactivated object.
    const longest = picker.trueWithProbability(0.8)
      ? 8_000
      : restAtMs - asked.atMs + MAX_ALARM_DELAY_AFTER_FAULTS_MS;
    return [{ kind: "alarm", ...asked, afterMs: picker.integerBetween(0, longest) }];
  }
  if (roll < 0.32) {
    const others = Array.from({ length: picker.integerBetween(1, 3) }, () => picker.pickOneOf(keys));
    const ask = { kind: "ask", ...asked, others } as const;
    const [last = asked.key, ...before] = others.toReversed();
    // The same call chain in reverse at the same time, so that the objects wait for each other.
    const back = {
      ...ask,
      key: last,
      others: [...before, asked.key],
      node: picker.integerBetween(0, nodes - 1),
    };
    return picker.trueWithProbability(0.5) ? [ask] : [ask, back];
  }
  const named = picker.trueWithProbability(0.4);
  const again = {
    afterMs: picker.integerBetween(0, picker.pickOneOf([10, 1_000, 10_000])),
    node: picker.integerBetween(0, nodes - 1),
  };
  return [
    {
      kind: "add",
      ...asked,
      named,
      again: named && picker.trueWithProbability(0.3) ? again : undefined,
      workMs: picker.trueWithProbability(0.7)
        ? 0
        : picker.integerBetween(1, picker.pickOneOf([300, 300, 3_000])),
      last: picker.trueWithProbability(0.8) ? "return" : picker.pickOneOf(["throw", "save", "end"]),
    },
  ];
}

function generateFault(
  picker: RandomPicker,
  nodes: number,
  variant: ObjectTestPlan["variant"],
  restAtMs: number,
): PlannedClusterFault {
  // Leases last 10 s, so a node must be away longer than that for another node to take over its objects.
  const longestMs = variant === "strict" ? picker.pickOneOf([8_000, 20_000]) : 8_000;
  const timing = { atMs: picker.integerBetween(0, restAtMs), forMs: picker.integerBetween(1, longestMs) };
  const node = picker.integerBetween(0, nodes - 1);
  const kind = picker.pickOneOf(variant === "memory" ? FAULT_KINDS.slice(0, 3) : FAULT_KINDS);
  switch (kind) {
    case "clog":
      return {
        kind,
        ...timing,
        node,
        to: (node + picker.integerBetween(1, nodes - 1)) % nodes,
        byMs: picker.integerBetween(5, variant === "memory" ? MAX_TOLERATED_NETWORK_DELAY_MS : 500),
      };
    case "cut":
      return { kind, ...timing, node, leases: picker.trueWithProbability(0.7) };
    case "store":
      return {
        kind,
        ...timing,
        what: picker.pickOneOf(["stall", "refuse", "loseAnswers", "slow", "slow", "double", "rob"] as const),
      };
    case "clock":
      return {
        kind,
        ...timing,
        node,
        rate: picker.pickOneOf([0.3, 0.7, 0.995, 1.005, 1.5, 2]),
        stepMs: picker.pickOneOf([0, 0, -5_000, 5_000]),
      };
    default:
      return { kind, ...timing, node };
  }
}
