import type { Random } from "../../../../src/kernel/random.ts";
import type { PlannedOperation, TestPlan } from "../../plans/plan.ts";
import { planLosesNoMessages } from "../../plans/plan-predicates.ts";
import { RandomPicker } from "../../plans/random-picker.ts";

/** A topic that has no presence watchers. */
export const PRESENCE_TOPIC_WITHOUT_WATCHERS = "yard";

/** A node that has run for this long is known to all other nodes. */
export const MAX_NODE_DISCOVERY_MS = 2_100;

/** Generates operations that exercise rarely used options. Each workload has its own random stream. */
export function generateEdgeCaseOperations(random: Random, plan: TestPlan): PlannedOperation[] {
  return [
    ...generateOverloadedWorkers(new RandomPicker(random.fork("workers")), plan),
    ...generatePresenceChangesWithoutWatchers(new RandomPicker(random.fork("unwatched")), plan),
    ...generateResourceExhaustion(new RandomPicker(random.fork("excess")), plan),
    ...generateDuplicateNodes(new RandomPicker(random.fork("namesakes")), plan),
    ...generateLockRequests(new RandomPicker(random.fork("claims")), plan),
    ...generateCallsToManyProcesses(new RandomPicker(random.fork("circulars")), plan),
  ];
}

/** Tracks and untracks presences in a topic that has no watchers. Some processes untrack all their topics at once. */
function generatePresenceChangesWithoutWatchers(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (picker.trueWithProbability(0.5)) return [];
  const fromMs = picker.integerBetween(400, restAtMs - 300);
  return Array.from({ length: picker.integerBetween(4, 20) }, (): PlannedOperation => {
    const how = picker.pickOneOf([
      "track",
      "track",
      "track",
      "update",
      "untrack",
      "untrackTopic",
      "untrackAll",
    ] as const);
    return {
      ...{
        kind: "present",
        atMs: picker.integerBetween(fromMs, restAtMs),
        node: picker.integerBetween(0, nodes - 1),
        how,
      },
      ...{
        process: picker.integerBetween(0, processes - 1),
        topic: PRESENCE_TOPIC_WITHOUT_WATCHERS,
        key: picker.pickOneOf(["ann", "bob"]),
      },
      meta: picker.integerBetween(0, 1_000),
    };
  });
}

/** Generates an operation that exhausts a node's resource limits. */
function generateResourceExhaustion(picker: RandomPicker, { nodes, restAtMs }: TestPlan): PlannedOperation[] {
  if (picker.trueWithProbability(0.8)) return [];
  return [
    { kind: "useUp", atMs: picker.integerBetween(400, restAtMs), node: picker.integerBetween(0, nodes - 1) },
  ];
}

/** Starts a node with a duplicate name. Only in fault-free plans, because it could validly replace an unreachable node. */
function generateDuplicateNodes(picker: RandomPicker, plan: TestPlan): PlannedOperation[] {
  if (!planLosesNoMessages(plan) || picker.trueWithProbability(0.4)) return [];
  const { nodes, restAtMs } = plan;
  return [
    {
      kind: "namesake",
      atMs: picker.integerBetween(400, restAtMs),
      node: picker.integerBetween(0, nodes - 1),
    },
  ];
}

/** Processes compete for names as locks. Most wait for the name, and some of those time out. */
function generateLockRequests(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (picker.trueWithProbability(0.4)) return [];
  const fromMs = picker.integerBetween(400, Math.max(400, restAtMs - 1_500));
  return Array.from({ length: picker.integerBetween(2, 8) }, (): PlannedOperation => {
    const node = picker.integerBetween(0, nodes - 1);
    return {
      kind: "claim",
      atMs: Math.min(restAtMs, fromMs + picker.integerBetween(0, 1_500)),
      node,
      name: picker.pickOneOf(["lock", "lock", "latch"]),
      owner: picker.trueWithProbability(0.7) ? node : picker.integerBetween(0, nodes - 1),
      process: picker.integerBetween(0, processes - 1),
      waits: picker.trueWithProbability(0.8),
      withinMs: picker.pickOneOf([20, 200, 2_000, 8_000]),
      by: picker.pickOneOf(["time", "signal"] as const),
      keepsMs: picker.pickOneOf([1, 100, 400]),
    };
  });
}

/** Generates multicalls to lists of pids, some of which have already exited. */
function generateCallsToManyProcesses(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  const pickProcess = () => ({
    owner: picker.integerBetween(0, nodes - 1),
    process: picker.integerBetween(0, processes - 1),
  });
  return Array.from({ length: picker.integerBetween(0, 3) }, (): PlannedOperation[] => {
    const atMs = picker.integerBetween(Math.min(MAX_NODE_DISCOVERY_MS, restAtMs), restAtMs);
    const { owner: node, process } = pickProcess();
    const to = Array.from({ length: picker.integerBetween(2, 5) }, () => ({
      ...pickProcess(),
      former: picker.trueWithProbability(0.4),
    }));
    return [{ kind: "askThese", atMs, node, process, to }];
  }).flat();
}

/** Generates worker processes that get more tasks than their mailboxes hold. Some tasks make them exit. */
function generateOverloadedWorkers(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (picker.trueWithProbability(0.4)) return [];
  return Array.from({ length: picker.integerBetween(1, 2) }, (): PlannedOperation => {
    const tasks = Array.from({ length: picker.integerBetween(4, 14) }, () => ({
      afterMs: picker.integerBetween(10, 150),
      how: picker.pickOneOf(["send", "send", "call"] as const),
      does: picker.pickOneOf(["answer", "answer", "slow", "slow", "slow", "throw", "exit"] as const),
      times: picker.pickOneOf([1, 2, 2, 5]),
    }));
    const node = picker.integerBetween(0, nodes - 1);
    return {
      kind: "work",
      atMs: picker.integerBetween(Math.min(MAX_NODE_DISCOVERY_MS, restAtMs - 500), restAtMs - 500),
      node,
      process: picker.integerBetween(0, processes - 1),
      owner: picker.trueWithProbability(0.3) ? node : picker.integerBetween(0, nodes - 1),
      mailbox: picker.integerBetween(1, 5),
      onError: picker.pickOneOf(["continue", "exit"] as const),
      concurrency: picker.pickOneOf([1, 1, 2, 3]),
      // Most workers get no task that makes them exit.
      tasks: picker.trueWithProbability(0.3) ? tasks : tasks.filter(({ does }) => does !== "exit"),
    };
  });
}
