import type { Random } from "../../../src/kernel/random.ts";
import type { Operation, Plan } from "../plan.ts";
import { isLosslessPlan } from "../plan-predicates.ts";
import { RandomPicker } from "../random-picker.ts";

/** A topic that has no presence watchers. */
export const UNWATCHED = "yard";

/** A node that has run for this long is known to all other nodes. */
export const KNOWN_MS = 2_100;

/** Generates operations that exercise rarely used options. Each workload has its own random stream. */
export function drawPursuits(random: Random, plan: Plan): Operation[] {
  return [
    ...drawWorkers(new RandomPicker(random.fork("workers")), plan),
    ...drawUnwatched(new RandomPicker(random.fork("unwatched")), plan),
    ...drawExcess(new RandomPicker(random.fork("excess")), plan),
    ...drawNamesakes(new RandomPicker(random.fork("namesakes")), plan),
    ...drawClaims(new RandomPicker(random.fork("claims")), plan),
    ...drawCircular(new RandomPicker(random.fork("circulars")), plan),
  ];
}

/** Tracks and untracks presences in a topic that has no watchers. Some processes untrack all their topics at once. */
function drawUnwatched(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.5)) return [];
  const fromMs = draw.between(400, restAtMs - 300);
  return Array.from({ length: draw.between(4, 20) }, (): Operation => {
    const how = draw.pick([
      "track",
      "track",
      "track",
      "update",
      "untrack",
      "untrackTopic",
      "untrackAll",
    ] as const);
    return {
      ...{ kind: "present", atMs: draw.between(fromMs, restAtMs), node: draw.between(0, nodes - 1), how },
      ...{ process: draw.between(0, processes - 1), topic: UNWATCHED, key: draw.pick(["ann", "bob"]) },
      meta: draw.between(0, 1_000),
    };
  });
}

/** Generates an operation that exhausts a node's resource limits. */
function drawExcess(draw: RandomPicker, { nodes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.8)) return [];
  return [{ kind: "useUp", atMs: draw.between(400, restAtMs), node: draw.between(0, nodes - 1) }];
}

/** Starts a node with a duplicate name. Only in fault-free plans, because it could validly replace an unreachable node. */
function drawNamesakes(draw: RandomPicker, plan: Plan): Operation[] {
  if (!isLosslessPlan(plan) || draw.chance(0.4)) return [];
  const { nodes, restAtMs } = plan;
  return [{ kind: "namesake", atMs: draw.between(400, restAtMs), node: draw.between(0, nodes - 1) }];
}

/** Processes compete for names as locks. Most wait for the name, and some of those time out. */
function drawClaims(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.4)) return [];
  const fromMs = draw.between(400, Math.max(400, restAtMs - 1_500));
  return Array.from({ length: draw.between(2, 8) }, (): Operation => {
    const node = draw.between(0, nodes - 1);
    return {
      kind: "claim",
      atMs: Math.min(restAtMs, fromMs + draw.between(0, 1_500)),
      node,
      name: draw.pick(["lock", "lock", "latch"]),
      owner: draw.chance(0.7) ? node : draw.between(0, nodes - 1),
      process: draw.between(0, processes - 1),
      waits: draw.chance(0.8),
      withinMs: draw.pick([20, 200, 2_000, 8_000]),
      by: draw.pick(["time", "signal"] as const),
      keepsMs: draw.pick([1, 100, 400]),
    };
  });
}

/** Generates multicalls to lists of pids, some of which have already exited. */
function drawCircular(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  const anyone = () => ({ owner: draw.between(0, nodes - 1), process: draw.between(0, processes - 1) });
  return Array.from({ length: draw.between(0, 3) }, (): Operation[] => {
    const atMs = draw.between(Math.min(KNOWN_MS, restAtMs), restAtMs);
    const { owner: node, process } = anyone();
    const to = Array.from({ length: draw.between(2, 5) }, () => ({ ...anyone(), former: draw.chance(0.4) }));
    return [{ kind: "askThese", atMs, node, process, to }];
  }).flat();
}

/** Generates worker processes that get more tasks than their mailboxes hold. Some tasks make them exit. */
function drawWorkers(draw: RandomPicker, { nodes, processes, restAtMs }: Plan): Operation[] {
  if (draw.chance(0.4)) return [];
  return Array.from({ length: draw.between(1, 2) }, (): Operation => {
    const tasks = Array.from({ length: draw.between(4, 14) }, () => ({
      afterMs: draw.between(10, 150),
      how: draw.pick(["send", "send", "call"] as const),
      does: draw.pick(["answer", "answer", "slow", "slow", "slow", "throw", "exit"] as const),
      times: draw.pick([1, 2, 2, 5]),
    }));
    const node = draw.between(0, nodes - 1);
    return {
      kind: "work",
      atMs: draw.between(Math.min(KNOWN_MS, restAtMs - 500), restAtMs - 500),
      node,
      process: draw.between(0, processes - 1),
      owner: draw.chance(0.3) ? node : draw.between(0, nodes - 1),
      mailbox: draw.between(1, 5),
      onError: draw.pick(["continue", "exit"] as const),
      concurrency: draw.pick([1, 1, 2, 3]),
      // Most workers get no task that makes them exit.
      tasks: draw.chance(0.3) ? tasks : tasks.filter(({ does }) => does !== "exit"),
    };
  });
}
