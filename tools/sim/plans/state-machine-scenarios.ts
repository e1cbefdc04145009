import { SeededRandom } from "../../../src/kernel/random.ts";
import { withBusyNodesOrLoss } from "./busy-nodes.ts";
import { compareByTime, generateClusterTestPlan } from "./generate.ts";
import type { PlannedOperation, TestPlan } from "./plan.ts";
import type { PlannedFault } from "./plan-faults.ts";
import { planHasNoPartitions } from "./plan-predicates.ts";
import { RandomPicker } from "./random-picker.ts";

type ClusterSizeAndDuration = Pick<TestPlan, "nodes" | "processes" | "restAtMs">;

interface OperationsAndFaults {
  readonly operations: readonly PlannedOperation[];
  readonly faults: readonly PlannedFault[];
}

const EMPTY_SCENARIO: OperationsAndFaults = { operations: [], faults: [] };

/** Generates a plan for the machine tier. */
export function generateStateMachineTestPlan(seed: string): TestPlan {
  return withBusyNodesOrLoss(new RandomPicker(new SeededRandom(seed).fork("busy")), generateIdlePlan(seed));
}

/** Plans with disruptive faults get extra scenarios that only this tier runs. */
function generateIdlePlan(seed: string): TestPlan {
  const plan = generateClusterTestPlan(seed, generateNodeReplacementFaults);
  if (planHasNoPartitions(plan) || plan.faults.some(({ kind }) => kind === "successor")) return plan;
  const random = new SeededRandom(seed).fork("machines");
  const ties = generateSimultaneousRegistrations(new RandomPicker(random.fork("twins")), plan);
  const scoped = generateNamespacedGroupJoins(new RandomPicker(random.fork("further scopes")), plan);
  // Listed twice to give them more weight, because few plans have any.
  const losses = generateSingleMessageLosses(
    new RandomPicker(random.fork("slips")),
    [...plan.operations, ...scoped, ...scoped],
    plan,
  );
  const commands = generateCommandsInFlight(new RandomPicker(random.fork("commands in flight")), plan);
  return {
    ...plan,
    operations: [...plan.operations, ...ties.operations, ...scoped, ...commands].sort(compareByTime),
    faults: [...plan.faults, ...ties.faults, ...losses].sort(compareByTime),
  };
}

/**
 * A node becomes unreachable, a replacement starts under its name, and the original returns. Sometimes the original was
 * away so long that it must shut down, and sometimes the replacement has crashed by then. These plans have no other
 * faults.
 */
function generateNodeReplacementFaults(
  picker: RandomPicker,
  { nodes, restAtMs }: ClusterSizeAndDuration,
): readonly PlannedFault[] | undefined {
  if (!picker.trueWithProbability(0.06)) return undefined;
  const node = picker.integerBetween(0, nodes - 1);
  const isPaused = picker.trueWithProbability(0.3);
  const forMs =
    isPaused || picker.trueWithProbability(0.6)
      ? picker.integerBetween(9_200, 10_500)
      : picker.integerBetween(500, 6_500);
  const atMs = picker.integerBetween(600, restAtMs - forMs - 500);
  const nodeIndex = nodes + 3;
  const begunMs = atMs + picker.integerBetween(isPaused ? 8_100 : 50, forMs - 50);
  const successor: PlannedFault = { kind: "successor", atMs: begunMs, node: nodeIndex, of: node };
  const away: PlannedFault = isPaused
    ? { kind: "pause", atMs, forMs, node }
    : { kind: "disconnect", atMs, forMs, node, noticeMs: 0 };
  if (picker.trueWithProbability(0.7)) return [away, successor];
  return [
    away,
    successor,
    { kind: "crash", atMs: begunMs + picker.integerBetween(0, 1_000), node: nodeIndex },
  ];
}

/** The earliest time at which an isolated node is ready for operations. */
const FIRST_OPERATION_AT_MS = 350;

/**
 * Nodes start partitioned and register the same names at the same times. After the partition heals, neither timestamp
 * nor sequence number breaks the tie.
 */
function generateSimultaneousRegistrations(
  picker: RandomPicker,
  { nodes, processes }: ClusterSizeAndDuration,
): OperationsAndFaults {
  if (!picker.trueWithProbability(0.04)) return EMPTY_SCENARIO;
  const sides = Array.from({ length: nodes }, (_, node) => [node]);
  const names = Array.from({ length: picker.integerBetween(1, 3) }, (_, index) => `twin ${index}`);
  const process = picker.integerBetween(0, processes - 1);
  const operations = names.flatMap((name, index) =>
    sides.map((_, node): PlannedOperation => {
      return { kind: "register", atMs: FIRST_OPERATION_AT_MS + index, node, name, owner: node, process };
    }),
  );
  const forMs = picker.integerBetween(500, 4_000);
  return {
    operations,
    faults: [{ kind: "cut", atMs: 0, forMs, sides, blackHole: picker.trueWithProbability(0.4) }],
  };
}

/** Drops traffic on one link for a few milliseconds, so that a single message is lost while those around it arrive. */
function generateSingleMessageLosses(
  picker: RandomPicker,
  operations: readonly PlannedOperation[],
  { nodes, restAtMs }: ClusterSizeAndDuration,
): PlannedFault[] {
  if (operations.length === 0 || !picker.trueWithProbability(0.2)) return [];
  return Array.from({ length: picker.integerBetween(1, 6) }, (): PlannedFault => {
    const { node, atMs } = picker.pickOneOf(operations);
    const from = node % nodes;
    const to = (from + picker.integerBetween(1, nodes - 1)) % nodes;
    return { kind: "deaf", atMs, forMs: Math.min(restAtMs - atMs, picker.integerBetween(1, 20)), from, to };
  });
}

/** A node sends commands just before it loses its connection, so that they arrive but their answers do not. */
function generateCommandsInFlight(
  picker: RandomPicker,
  { delayMs, faults, nodes, processes }: TestPlan,
): PlannedOperation[] {
  const hasTimeToRegister = faults.every(({ atMs, kind }) => kind !== "disconnect" || atMs >= 1_500);
  if (!hasTimeToRegister || !picker.trueWithProbability(0.3)) return [];
  return faults.flatMap((fault) => {
    if (fault.kind !== "disconnect" || fault.forMs < 1_000) return [];
    const { node } = fault;
    return Array.from({ length: 6 }, (_, index): PlannedOperation[] => {
      const name = `in flight ${fault.atMs}.${index}`;
      const owner = (node + picker.integerBetween(1, nodes - 1)) % nodes;
      const common = { atMs: fault.atMs - picker.integerBetween(1, 2 * delayMs[1]), node, name };
      return [
        { kind: "register", atMs: fault.atMs - 1_000, node: owner, name, owner, process: 0 },
        picker.pickOneOf<PlannedOperation>([
          { kind: "update", ...common, meta: index },
          { kind: "unregister", ...common },
          { kind: "transfer", ...common, owner: picker.integerBetween(0, nodes - 1), process: processes - 1 },
        ]),
      ];
    }).flat();
  });
}

/** Some nodes open one or two extra scopes, and join a process to a group there. */
function generateNamespacedGroupJoins(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): PlannedOperation[] {
  if (!picker.trueWithProbability(0.2)) return [];
  return Array.from({ length: picker.integerBetween(2, 2 * nodes) }, (): PlannedOperation => {
    const common = {
      atMs: picker.integerBetween(FIRST_OPERATION_AT_MS, restAtMs),
      node: picker.integerBetween(0, nodes - 1),
    };
    const of = picker.pickOneOf(["g", "h"]);
    return { kind: "aside", ...common, process: picker.integerBetween(0, processes - 1), as: "member", of };
  });
}
