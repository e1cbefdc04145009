import type { Random } from "../../../src/kernel/random.ts";
import type { Operation, TestPlan } from "../plan.ts";
import { isLosslessPlan } from "../plan-predicates.ts";
import { RandomPicker } from "../random-picker.ts";

/** A topic that has no presence watchers. */
export const UNWATCHED_TOPIC = "yard";

/** A node that has run for this long is known to all other nodes. */
export const MAX_NODE_DISCOVERY_TIME_MS = 2_100;

/** Generates operations that exercise rarely used options. Each workload has its own random stream. */
export function generateOperationsForRarelyUsedOptions(random: Random, plan: TestPlan): Operation[] {
  return [
    ...generateOverloadedWorkers(new RandomPicker(random.fork("workers")), plan),
    ...generatePresenceWithoutWatchers(new RandomPicker(random.fork("unwatched")), plan),
    ...generateResourceLimitExhaustion(new RandomPicker(random.fork("excess")), plan),
    ...generateDuplicateNodes(new RandomPicker(random.fork("namesakes")), plan),
    ...generateNameLockRequests(new RandomPicker(random.fork("claims")), plan),
    ...generateCallsToManyProcesses(new RandomPicker(random.fork("circulars")), plan),
  ];
}

/** Tracks and untracks presences in a topic that has no watchers. Some processes untrack all their topics at once. */
function generatePresenceWithoutWatchers(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Operation[] {
  if (picker.withProbability(0.5)) return [];
  const fromMs = picker.between(400, restAtMs - 300);
  return Array.from({ length: picker.between(4, 20) }, (): Operation => {
    const how = picker.pick([
      "track",
      "track",
      "track",
      "update",
      "untrack",
      "untrackTopic",
      "untrackAll",
    ] as const);
    return {
      ...{ kind: "present", atMs: picker.between(fromMs, restAtMs), node: picker.between(0, nodes - 1), how },
      ...{
        process: picker.between(0, processes - 1),
        topic: UNWATCHED_TOPIC,
        key: picker.pick(["ann", "bob"]),
      },
      meta: picker.between(0, 1_000),
    };
  });
}

/** Generates an operation that exhausts a node's resource limits. */
function generateResourceLimitExhaustion(picker: RandomPicker, { nodes, restAtMs }: TestPlan): Operation[] {
  if (picker.withProbability(0.8)) return [];
  return [{ kind: "useUp", atMs: picker.between(400, restAtMs), node: picker.between(0, nodes - 1) }];
}

/** Starts a node with a duplicate name. Only in fault-free plans, because it could validly replace an unreachable node. */
function generateDuplicateNodes(picker: RandomPicker, plan: TestPlan): Operation[] {
  if (!isLosslessPlan(plan) || picker.withProbability(0.4)) return [];
  const { nodes, restAtMs } = plan;
  return [{ kind: "namesake", atMs: picker.between(400, restAtMs), node: picker.between(0, nodes - 1) }];
}

/** Processes compete for names as locks. Most wait for the name, and some of those time out. */
function generateNameLockRequests(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Operation[] {
  if (picker.withProbability(0.4)) return [];
  const fromMs = picker.between(400, Math.max(400, restAtMs - 1_500));
  return Array.from({ length: picker.between(2, 8) }, (): Operation => {
    const node = picker.between(0, nodes - 1);
    return {
      kind: "claim",
      atMs: Math.min(restAtMs, fromMs + picker.between(0, 1_500)),
      node,
      name: picker.pick(["lock", "lock", "latch"]),
      owner: picker.withProbability(0.7) ? node : picker.between(0, nodes - 1),
      process: picker.between(0, processes - 1),
      waits: picker.withProbability(0.8),
      withinMs: picker.pick([20, 200, 2_000, 8_000]),
      by: picker.pick(["time", "signal"] as const),
      keepsMs: picker.pick([1, 100, 400]),
    };
  });
}

/** Generates multicalls to lists of pids, some of which have already exited. */
function generateCallsToManyProcesses(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Operation[] {
  const pickProcess = () => ({
    owner: picker.between(0, nodes - 1),
    process: picker.between(0, processes - 1),
  });
  return Array.from({ length: picker.between(0, 3) }, (): Operation[] => {
    const atMs = picker.between(Math.min(MAX_NODE_DISCOVERY_TIME_MS, restAtMs), restAtMs);
    const { owner: node, process } = pickProcess();
    const to = Array.from({ length: picker.between(2, 5) }, () => ({
      ...pickProcess(),
      former: picker.withProbability(0.4),
    }));
    return [{ kind: "askThese", atMs, node, process, to }];
  }).flat();
}

/** Generates worker processes that get more tasks than their mailboxes hold. Some tasks make them exit. */
function generateOverloadedWorkers(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Operation[] {
  if (picker.withProbability(0.4)) return [];
  return Array.from({ length: picker.between(1, 2) }, (): Operation => {
    const tasks = Array.from({ length: picker.between(4, 14) }, () => ({
      afterMs: picker.between(10, 150),
      how: picker.pick(["send", "send", "call"] as const),
      does: picker.pick(["answer", "answer", "slow", "slow", "slow", "throw", "exit"] as const),
      times: picker.pick([1, 2, 2, 5]),
    }));
    const node = picker.between(0, nodes - 1);
    return {
      kind: "work",
      atMs: picker.between(Math.min(MAX_NODE_DISCOVERY_TIME_MS, restAtMs - 500), restAtMs - 500),
      node,
      process: picker.between(0, processes - 1),
      owner: picker.withProbability(0.3) ? node : picker.between(0, nodes - 1),
      mailbox: picker.between(1, 5),
      onError: picker.pick(["continue", "exit"] as const),
      concurrency: picker.pick([1, 1, 2, 3]),
      // Most workers get no task that makes them exit.
      tasks: picker.withProbability(0.3) ? tasks : tasks.filter(({ does }) => does !== "exit"),
    };
  });
}
