import { BusClosedError, LimitExceededError } from "../../../src/kernel/errors/errors.ts";
import type { SimulationRecorder } from "./simulation-recorder.ts";
import type { TestApp } from "./test-app.ts";

/** The resource limits on odd-numbered nodes: more than the programs need, but low enough to exhaust. */
export const LOW_RESOURCE_LIMITS = {
  monitors: 250,
  processes: 250,
  subscriptions: 250,
  watches: 250,
} as const;

/** Exhausts each resource limit of a node, checks that the error names that limit, and frees the resources again. */
export function exceedResourceLimits(
  record: SimulationRecorder,
  { simulatedNode, node, pubSub }: TestApp,
): void {
  const allocate: Readonly<Record<keyof typeof LOW_RESOURCE_LIMITS, () => () => void>> = {
    monitors: () => {
      const { cancel } = node.monitor({ node: node.id });
      return cancel;
    },
    processes: () => {
      const process = node.spawn();
      return () => process.exit();
    },
    subscriptions: () => {
      const { unsubscribe } = pubSub.subscribe("full", filler);
      return unsubscribe;
    },
    watches: () => {
      const watch = node.groups.watch("nobody's");
      return () => void watch.return();
    },
  };
  const filler = node.spawn();
  for (const kind of Object.keys(LOW_RESOURCE_LIMITS) as (keyof typeof LOW_RESOURCE_LIMITS)[]) {
    const before = node.stats()[kind];
    const undo: (() => void)[] = [];
    let refusal: unknown;
    while (refusal === undefined && undo.length <= LOW_RESOURCE_LIMITS[kind]) {
      try {
        undo.push(allocate[kind]());
      } catch (error) {
        refusal = error;
      }
    }
    const isExpectedError =
      refusal instanceof LimitExceededError &&
      refusal.limit === kind &&
      refusal.allowed === LOW_RESOURCE_LIMITS[kind];
    if (!isExpectedError || before + undo.length !== LOW_RESOURCE_LIMITS[kind])
      record.reportViolation(
        "a limit applies at its configured value",
        `${kind} on ${simulatedNode.name}: ${undo.length} more than ${before}, then ${String(refusal)}`,
      );
    for (const each of undo) each();
    const after = node.stats()[kind];
    if (after !== before)
      record.reportViolation(
        "released capacity is available again",
        `${kind} on ${simulatedNode.name}: ${after}, not ${before}`,
      );
  }
  filler.exit();
  record.recordCoverage("limits are exhausted");
}

/** Checks that a stopped node rejects every API call with `BusClosedError`, except for `stop` and `drain`, which may be repeated. */
export function checkStoppedNodeRejectsCalls(
  record: SimulationRecorder,
  { secondNamespace, simulatedNode, node, presence, processes, pubSub }: TestApp,
): void {
  const [process] = processes;
  if (process === undefined) return;
  const { pid } = process;
  const scopes = [node, ...(secondNamespace === undefined ? [] : [secondNamespace])];
  const nodeCalls: Readonly<Record<string, () => unknown>> = {
    ...{ nodes: () => node.nodes(), stats: () => node.stats(), spawn: () => node.spawn() },
    ...{
      monitor: () => node.monitor(pid),
      watchNodes: () => node.watchNodes(),
      send: () => node.send(pid, 1),
    },
    ...{
      call: () => node.call(pid, 1),
      multicall: () => node.multicall([pid], 1),
    },
    ...{ settled: () => node.settled(), flushed: () => node.flushed(), scope: () => node.scope("later") },
    ...{ subscribe: () => pubSub.subscribe("t", () => {}), broadcast: () => pubSub.broadcast("t", 1) },
    ...{ track: () => presence.track(pid, "t", "k"), "presence.list": () => presence.list("t") },
  };
  const scopeCalls = scopes.flatMap(({ groups, names }) => [
    ...[() => names.register("n", pid), () => names.reregister("n", pid), () => names.update("n", () => 1)],
    ...[() => names.transfer("n", pid), () => names.unregister("n"), () => names.waitFor("n")],
    ...[() => names.whereis("n"), () => names.list(), () => names.count(), () => names.namesOf(pid)],
    ...[() => names.watch(), () => groups.watch(), () => groups.join("g", pid), () => groups.leave("g", pid)],
    ...[() => groups.members("g"), () => groups.list(), () => groups.groupsOf(pid), () => groups.count("g")],
    ...[() => groups.pick("g"), () => groups.publish("g", 1), () => groups.localMembers("g")],
  ]);
  const all = [
    ...Object.entries(nodeCalls),
    ...scopeCalls.map((invoke) => [String(invoke), invoke] as const),
  ];
  for (const [what, invoke] of all) {
    const expectBusClosed = (error: unknown): void => {
      if (!(error instanceof BusClosedError))
        record.reportViolation(
          "a stopped node rejects every operation",
          `${what} on ${simulatedNode.name}: ${String(error)}`,
        );
    };
    try {
      const answer: unknown = invoke();
      if (answer instanceof Promise) answer.then(expectBusClosed, expectBusClosed);
      else expectBusClosed("it is done");
    } catch (error) {
      expectBusClosed(error);
    }
  }
}
