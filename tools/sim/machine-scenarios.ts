import { SeededRandom } from "../../src/kernel/random.ts";
import { compareByTime, generateClusterTestPlan } from "./generate.ts";
import type { Fault, Operation, TestPlan } from "./plan.ts";
import { isPartitionFreePlan } from "./plan-predicates.ts";
import { RandomPicker } from "./random-picker.ts";

type ClusterSizeAndDuration = Pick<TestPlan, "nodes" | "processes" | "restAtMs">;

interface ScenarioActions {
  readonly operations: readonly Operation[];
  readonly faults: readonly Fault[];
}

const EMPTY_SCENARIO: ScenarioActions = { operations: [], faults: [] };

/** Generates a plan for the machine tier. Plans with disruptive faults get extra scenarios that only this tier runs. */
export function generateStateMachineTestPlan(seed: string): TestPlan {
  const plan = generateClusterTestPlan(seed, generateNodeReplacementFaults);
  if (isPartitionFreePlan(plan) || plan.faults.some(({ kind }) => kind === "successor")) return plan;
  const random = new SeededRandom(seed).fork("machines");
  const ties = generateSimultaneousRegistrations(new RandomPicker(random.fork("twins")), plan);
  const scoped = generateJoinsInExtraNamespaces(new RandomPicker(random.fork("further scopes")), plan);
  // Listed twice to give them more weight, because few plans have any.
  const losses = generateSingleMessageLosses(
    new RandomPicker(random.fork("slips")),
    [...plan.operations, ...scoped, ...scoped],
    plan,
  );
  return {
    ...plan,
    operations: [...plan.operations, ...ties.operations, ...scoped].sort(compareByTime),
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
): readonly Fault[] | undefined {
  if (!picker.withProbability(0.06)) return undefined;
  const node = picker.between(0, nodes - 1);
  const isPaused = picker.withProbability(0.3);
  const forMs =
    isPaused || picker.withProbability(0.6) ? picker.between(9_200, 10_500) : picker.between(500, 6_500);
  const atMs = picker.between(600, restAtMs - forMs - 500);
  const nodeIndex = nodes + 3;
  const begunMs = atMs + picker.between(isPaused ? 8_100 : 50, forMs - 50);
  const successor: Fault = { kind: "successor", atMs: begunMs, node: nodeIndex, of: node };
  const away: Fault = isPaused
    ? { kind: "pause", atMs, forMs, node }
    : { kind: "disconnect", atMs, forMs, node, noticeMs: 0 };
  if (picker.withProbability(0.7)) return [away, successor];
  return [away, successor, { kind: "crash", atMs: begunMs + picker.between(0, 1_000), node: nodeIndex }];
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
): ScenarioActions {
  if (!picker.withProbability(0.04)) return EMPTY_SCENARIO;
  const sides = Array.from({ length: nodes }, (_, node) => [node]);
  const names = Array.from({ length: picker.between(1, 3) }, (_, index) => `twin ${index}`);
  const process = picker.between(0, processes - 1);
  const operations = names.flatMap((name, index) =>
    sides.map((_, node): Operation => {
      return { kind: "register", atMs: FIRST_OPERATION_AT_MS + index, node, name, owner: node, process };
    }),
  );
  const forMs = picker.between(500, 4_000);
  return {
    operations,
    faults: [{ kind: "cut", atMs: 0, forMs, sides, blackHole: picker.withProbability(0.4) }],
  };
}

/** Drops traffic on one link for a few milliseconds, so that a single message is lost while those around it arrive. */
function generateSingleMessageLosses(
  picker: RandomPicker,
  operations: readonly Operation[],
  { nodes, restAtMs }: ClusterSizeAndDuration,
): Fault[] {
  if (operations.length === 0 || !picker.withProbability(0.2)) return [];
  return Array.from({ length: picker.between(1, 6) }, (): Fault => {
    const { node, atMs } = picker.pick(operations);
    const from = node % nodes;
    const to = (from + picker.between(1, nodes - 1)) % nodes;
    return { kind: "deaf", atMs, forMs: Math.min(restAtMs - atMs, picker.between(1, 20)), from, to };
  });
}

/** Some nodes open one or two extra scopes, and join a process to a group there. */
function generateJoinsInExtraNamespaces(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): Operation[] {
  if (!picker.withProbability(0.2)) return [];
  return Array.from({ length: picker.between(2, 2 * nodes) }, (): Operation => {
    const common = {
      atMs: picker.between(FIRST_OPERATION_AT_MS, restAtMs),
      node: picker.between(0, nodes - 1),
    };
    const of = picker.pick(["g", "h"]);
    return { kind: "aside", ...common, process: picker.between(0, processes - 1), as: "member", of };
  });
}
