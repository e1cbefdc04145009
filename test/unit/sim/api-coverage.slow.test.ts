import { expect, test } from "vitest";
import { RunningNode } from "../../../src/api/running-node.ts";
import { NodePresence } from "../../../src/features/pubsub/node-presence.ts";
import { NodePubSub } from "../../../src/features/pubsub/node-pubsub.ts";
import { ScopeGroups } from "../../../src/node/scopes/scope-groups.ts";
import { ScopeNames } from "../../../src/node/scopes/scope-names.ts";
import { ScopeStrictNames } from "../../../src/node/strict/scope-strict-names.ts";
import { generateFullNodeTestPlan } from "../../../tools/sim/full-node/plans/generate.ts";
import { generateTopicTestPlan } from "../../../tools/sim/full-node/plans/generate-topics.ts";
import { runFullNodeSimulation } from "../../../tools/sim/full-node/run.ts";
import type { PlannedOperation } from "../../../tools/sim/plans/plan.ts";
import { generateStateMachineTestPlan } from "../../../tools/sim/plans/state-machine-scenarios.ts";

/**
 * The public methods that the plans of the tiers call, apart from what their rules read. The machine tier makes the same requests
 * without promises, and only `--tier topics` calls `fetch`. The workloads call many of the methods under "neither", and the contract
 * suite runs `strictNames` on whole nodes.
 */
const COVERAGE = {
  "machine and shell": {
    node: "monitor scope stop",
    names: "register reregister transfer unregister update",
    groups: "join leave update",
  },
  "shell alone": {
    node: "call drain flushed multicall nodes send settled spawn stats watchNodes",
    names: "count list namesOf waitFor watch whereis",
    groups: "count groupsOf list localMembers members pick publish sharedMembers watch",
    pubsub: "broadcast broadcastFrom directBroadcast localBroadcast subscribe",
    presence: "fetch getByKey list track untrack update watch",
  },
  neither: {
    node: "host inspect object schedule serve service singleton singletons states watch",
    names: "of",
    groups: "of",
    pubsub: "matching messages",
    strictNames: "list lock lookup of register watch whereis withLock",
  },
};

const PUBLIC_CLASSES = {
  node: RunningNode,
  names: ScopeNames,
  strictNames: ScopeStrictNames,
  groups: ScopeGroups,
  pubsub: NodePubSub,
  presence: NodePresence,
};

const METHODS = Object.entries(PUBLIC_CLASSES).flatMap(([owner, { prototype }]) =>
  Object.entries(Object.getOwnPropertyDescriptors(prototype)).flatMap(([name, { value }]) =>
    name === "constructor" || typeof value !== "function"
      ? []
      : [{ method: `${owner}.${name}`, prototype, name, value }],
  ),
);

/** Returns the public methods that are called while `run` executes. */
async function calledDuring(
  run: (called: ReadonlySet<string>) => Promise<void>,
): Promise<ReadonlySet<string>> {
  const called = new Set<string>();
  const restore: (() => void)[] = [];
  for (const { method, prototype, name, value } of METHODS) {
    restore.push(() => Object.defineProperty(prototype, name, { value, writable: true, configurable: true }));
    const spy = function (this: unknown, ...args: unknown[]): unknown {
      called.add(method);
      return value.apply(this, args);
    };
    Object.defineProperty(prototype, name, { value: spy, writable: true, configurable: true });
  }
  try {
    await run(called);
  } finally {
    for (const each of restore) each();
  }
  return called;
}

/** The public method that each simulated operation stands for. State machines take operations instead of method calls. */
const METHOD_OF_OPERATION: Partial<Record<PlannedOperation["kind"], string>> = {
  register: "names.register",
  takeover: "names.reregister",
  transfer: "names.transfer",
  unregister: "names.unregister",
  update: "names.update",
  join: "groups.join",
  leave: "groups.leave",
  updateMember: "groups.update",
  monitor: "node.monitor",
  aside: "node.scope",
};

const TIERS_OF_METHOD = new Map(
  Object.entries(COVERAGE).flatMap(([tiers, owners]) =>
    Object.entries(owners).flatMap(([owner, names]) =>
      names.split(" ").map((name) => [`${owner}.${name}`, tiers] as const),
    ),
  ),
);

test("the list of API methods covered by simulations matches what the simulations call", async () => {
  const machineMethods = new Set<string | undefined>(["node.stop"]);
  for (let seed = 1; seed <= 30; seed += 1)
    for (const { kind } of generateStateMachineTestPlan(`interface ${seed}`).operations)
      machineMethods.add(METHOD_OF_OPERATION[kind]);
  const expected = [...TIERS_OF_METHOD].flatMap(([method, tiers]) => (tiers === "neither" ? [] : [method]));
  const called = await calledDuring(async (soFar) => {
    await runFullNodeSimulation(generateTopicTestPlan("interface"));
    for (let seed = 1; seed <= 10 && !expected.every((method) => soFar.has(method)); seed += 1)
      await runFullNodeSimulation(generateFullNodeTestPlan(`interface ${seed}`));
  });
  const seen = METHODS.map(({ method }) => {
    if (!called.has(method)) return [method, "neither"] as const;
    return [method, machineMethods.has(method) ? "machine and shell" : "shell alone"] as const;
  });
  expect(seen.length).toBeGreaterThan(35);
  expect(Object.fromEntries(TIERS_OF_METHOD)).toEqual(Object.fromEntries(seen));
});
