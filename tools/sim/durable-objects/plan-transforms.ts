import { shardOf } from "../../../src/features/objects/shards.ts";
import type { Random } from "../../../src/kernel/random.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import { HUNG_CALLBACK_WARNING_DEADLINE_MS } from "./callback-hangs.ts";
import {
  CALLBACKS_THAT_MAY_HANG,
  type DurableObjectOperation,
  type ObjectTestPlan,
  type PlannedClusterFault,
} from "./plan.ts";
import { createAppendOperation } from "./scenarios.ts";
import { SINGLETON_FAILOVER_DEADLINE_MS } from "./singleton-checker.ts";
import { TEST_OBJECT_TYPE_NAME } from "./test-object.ts";

type TestPlanTransform = (picker: RandomPicker, plan: ObjectTestPlan) => ObjectTestPlan;

/** Three object keys that hash to the same shard. */
const OBJECT_KEYS_IN_SAME_SHARD: readonly string[] = Array.from({ length: 10_000 }, (_, index) => `g${index}`)
  .filter((key) => shardOf(TEST_OBJECT_TYPE_NAME, key) === shardOf(TEST_OBJECT_TYPE_NAME, "g0"))
  .slice(0, 3);

/** The optional plan features, each with its probability. The key names the feature's own random stream. */
const OPTIONAL_PLAN_TRANSFORMS: Readonly<
  Record<string, readonly [probability: number, add: TestPlanTransform]>
> = {
  singleton: [0.3, addSingletonOperations],
  locks: [0.15, addLeaseOperations],
  absence: [0.25, addLongNodeOutage],
  failures: [0.25, addFailingCallbacks],
  longCall: [0.15, addLongCallDuringDrain],
  hang: [0.2, addHangingCallback],
  slowStore: [0.1, addSlowStorageFault],
  endBeforeAlarm: [0.06, addObjectStopBeforeAlarm],
  onStopCalls: [0.1, (_draw, plan) => ({ ...plan, onStopCalls: true })],
  listsShards: [0.7, (_draw, plan) => ({ ...plan, listsShards: true })],
};

/** Randomly adds singletons, strict names, and callbacks and stores that fail, are slow or hang. */
export function applyRandomPlanTransforms(random: Random, basePlan: ObjectTestPlan): ObjectTestPlan {
  let plan = basePlan;
  for (const [name, [probability, add]] of Object.entries(OPTIONAL_PLAN_TRANSFORMS)) {
    const picker = new RandomPicker(random.fork(name));
    if (picker.trueWithProbability(probability)) plan = add(picker, plan);
  }
  return plan;
}

function addOperationsAndFaults(
  plan: ObjectTestPlan,
  operations: DurableObjectOperation[],
  faults: PlannedClusterFault[] = [],
): ObjectTestPlan {
  const inOrder = <T extends { atMs: number }>(all: T[]): T[] =>
    all.sort((one, other) => one.atMs - other.atMs);
  const endsMs = [...operations.map(({ atMs }) => atMs), ...faults.map(({ atMs, forMs }) => atMs + forMs)];
  return {
    ...plan,
    restAtMs: Math.max(plan.restAtMs, ...endsMs),
    operations: inOrder([...plan.operations, ...operations]),
    faults: inOrder([...plan.faults, ...faults]),
  };
}

function pickRandomTimeAndNode(
  picker: RandomPicker,
  { nodes, restAtMs }: ObjectTestPlan,
): { atMs: number; node: number } {
  return { atMs: picker.integerBetween(0, restAtMs), node: picker.integerBetween(0, nodes - 1) };
}

function addSingletonOperations(picker: RandomPicker, plan: ObjectTestPlan): ObjectTestPlan {
  const operations = Array.from({ length: picker.integerBetween(5, 40) }, () => ({
    kind: picker.trueWithProbability(0.3) ? ("resign" as const) : ("note" as const),
    ...pickRandomTimeAndNode(picker, plan),
  }));
  return {
    ...addOperationsAndFaults(plan, operations),
    singleton: { strict: picker.trueWithProbability(0.5), workMs: picker.pickOneOf([0, 20, 700]) },
  };
}

function addLeaseOperations(picker: RandomPicker, plan: ObjectTestPlan): ObjectTestPlan {
  const operations = Array.from({ length: picker.integerBetween(2, 12) }, () => ({
    kind: "lock" as const,
    ...pickRandomTimeAndNode(picker, plan),
    name: picker.pickOneOf(["x", "x", "y"]),
    wait: picker.trueWithProbability(0.7),
    holdMs: picker.integerBetween(0, picker.pickOneOf([100, 3_000, 20_000])),
    by: picker.pickOneOf(["release", "exit"] as const),
  }));
  return addOperationsAndFaults(plan, operations);
}

/** Pauses or partitions a node until other nodes have taken over its singleton and its strict names. */
function addLongNodeOutage(picker: RandomPicker, plan: ObjectTestPlan): ObjectTestPlan {
  const hasNames = plan.singleton !== undefined || plan.operations.some(({ kind }) => kind === "lock");
  if (!hasNames || plan.variant === "memory") return plan;
  const away = { ...pickRandomTimeAndNode(picker, plan), forMs: picker.integerBetween(12_000, 16_000) };
  const fault: PlannedClusterFault = picker.trueWithProbability(0.6)
    ? { kind: "pause", ...away, ofSingleton: true }
    : { kind: "cut", ...away, leases: true };
  return addOperationsAndFaults(plan, [], [fault]);
}

/** Makes alarms fail after `self.save()`, and calls throw after `self.end({ forget: true })`. */
function addFailingCallbacks(picker: RandomPicker, plan: ObjectTestPlan): ObjectTestPlan {
  const ways = plan.variant === "memory" ? (["throw"] as const) : (["throw", "throw", "crash"] as const);
  const operations = plan.operations.map((each): DurableObjectOperation => {
    if (each.kind === "alarm" && picker.trueWithProbability(0.5))
      return { ...each, afterSave: picker.pickOneOf(ways) };
    return each.kind === "add" && each.last === "throw" ? { ...each, last: "forgetAndThrow" } : each;
  });
  return { ...plan, operations };
}

/** Drains a node while one object runs a long call and other objects of the same shard are called. */
function addLongCallDuringDrain(picker: RandomPicker, plan: ObjectTestPlan): ObjectTestPlan {
  const [busy = "", ...idle] = OBJECT_KEYS_IN_SAME_SHARD;
  const atMs = picker.integerBetween(3_000, 8_000);
  const node = picker.integerBetween(0, plan.nodes - 1);
  const caller = (node + 1) % plan.nodes;
  const operations = [
    ...OBJECT_KEYS_IN_SAME_SHARD.map((key) => createAppendOperation(key, caller, atMs - 500)),
    createAppendOperation(
      busy,
      caller,
      atMs - 100,
      picker.integerBetween(4_000, 15_000),
      picker.pickOneOf(["return", "poll"] as const),
    ),
    ...idle.map((key) => createAppendOperation(key, caller, atMs + picker.integerBetween(0, 4_000))),
  ];
  const deadlineMs = picker.pickOneOf([2_000, 5_000, 30_000]);
  return addOperationsAndFaults(plan, operations, [{ kind: "drain", atMs, forMs: 1_000, node, deadlineMs }]);
}

/** Removes all other faults from half of the plans, because some invariants are checked only without them. */
function randomlyRemoveAllFaults(picker: RandomPicker, plan: ObjectTestPlan): ObjectTestPlan {
  return picker.trueWithProbability(0.5) ? { ...plan, faults: [] } : plan;
}

function addHangingCallback(picker: RandomPicker, plan: ObjectTestPlan): ObjectTestPlan {
  const { atMs, node } = pickRandomTimeAndNode(picker, plan);
  if (plan.singleton === undefined) {
    const callback = picker.pickOneOf(CALLBACKS_THAT_MAY_HANG.slice(2));
    const forMs = picker.pickOneOf([
      picker.integerBetween(1, HUNG_CALLBACK_WARNING_DEADLINE_MS),
      1.5 * HUNG_CALLBACK_WARNING_DEADLINE_MS,
    ]);
    // These operations trigger each of the object callbacks.
    const operations: DurableObjectOperation[] = [
      { kind: "alarm", atMs: atMs + 10, node, key: "i", afterMs: 100 },
      createAppendOperation("i", node, atMs + 500, 0, "end"),
    ];
    return addOperationsAndFaults(plan, operations, [{ kind: "hang", atMs, forMs, callback }]);
  }
  // Every node resigns in turn, so that the singleton has to move wherever it runs.
  const resigns = Array.from({ length: plan.nodes }, (_, nodeIndex) => ({
    kind: "resign" as const,
    atMs: atMs + 500 * (nodeIndex + 1),
    node: nodeIndex,
  }));
  const callback = picker.pickOneOf(CALLBACKS_THAT_MAY_HANG.slice(0, 2));
  return addOperationsAndFaults(randomlyRemoveAllFaults(picker, plan), resigns, [
    { kind: "hang", atMs, forMs: SINGLETON_FAILOVER_DEADLINE_MS + 5_000, callback },
  ]);
}

/** An object stops itself while its alarm is set, and is never called again. */
function addObjectStopBeforeAlarm(picker: RandomPicker, plan: ObjectTestPlan): ObjectTestPlan {
  if (plan.variant === "memory") return plan;
  const { atMs, node } = pickRandomTimeAndNode(picker, plan);
  const alarm = {
    kind: "alarm",
    atMs,
    node,
    key: "j",
    afterMs: picker.integerBetween(3_000, 8_000),
  } as const;
  return addOperationsAndFaults(randomlyRemoveAllFaults(picker, plan), [
    alarm,
    createAppendOperation("j", node, atMs + 100, 0, "end"),
  ]);
}

function addSlowStorageFault(picker: RandomPicker, plan: ObjectTestPlan): ObjectTestPlan {
  if (plan.variant === "memory") return plan;
  const { atMs, node } = pickRandomTimeAndNode(picker, plan);
  if (picker.trueWithProbability(0.5))
    return addOperationsAndFaults(
      plan,
      [],
      [{ kind: "store", atMs, forMs: picker.integerBetween(1, 4_000), what: "hang" }],
    );
  const call = { kind: "patient", atMs: atMs + 1, node, key: "h" } as const;
  return addOperationsAndFaults(
    randomlyRemoveAllFaults(picker, plan),
    [call],
    [{ kind: "store", atMs, forMs: 25_000, what: "crawl" }],
  );
}
