import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { RunningNode } from "../../../src/api/running-node.ts";
import { NodePresence } from "../../../src/features/pubsub/node-presence.ts";
import { NodePubSub } from "../../../src/features/pubsub/node-pubsub.ts";
import { ScopeGroups } from "../../../src/node/scope-groups.ts";
import { ScopeNames } from "../../../src/node/scope-names.ts";
import { ScopeStrictNames } from "../../../src/node/strict/scope-strict-names.ts";
import { generateForMachines } from "../../../tools/sim/machine-scenarios.ts";
import type { Operation } from "../../../tools/sim/plan.ts";
import { generateShellPlan } from "../../../tools/sim/shell/generate.ts";
import { runShellSeed } from "../../../tools/sim/shell/run.ts";

/** What users call, by the word that the docs have for it. */
const PUBLIC = {
  node: RunningNode,
  names: ScopeNames,
  strictNames: ScopeStrictNames,
  groups: ScopeGroups,
  pubsub: NodePubSub,
  presence: NodePresence,
};

const METHODS = Object.entries(PUBLIC).flatMap(([owner, { prototype }]) =>
  Object.entries(Object.getOwnPropertyDescriptors(prototype)).flatMap(([name, { value }]) =>
    name === "constructor" || typeof value !== "function"
      ? []
      : [{ method: `${owner}.${name}`, prototype, name, value }],
  ),
);

/** What is called while `run` lasts. */
async function calledDuring(
  run: (called: ReadonlySet<string>) => Promise<void>,
): Promise<ReadonlySet<string>> {
  const called = new Set<string>();
  const restore: (() => void)[] = [];
  for (const { method, prototype, name, value } of METHODS) {
    restore.push(() => Object.defineProperty(prototype, name, { value, writable: true, configurable: true }));
    const noted = function (this: unknown, ...given: unknown[]): unknown {
      called.add(method);
      return value.apply(this, given);
    };
    Object.defineProperty(prototype, name, { value: noted, writable: true, configurable: true });
  }
  try {
    await run(called);
  } finally {
    for (const each of restore) each();
  }
  return called;
}

/** What machines are asked for in place of a method: they have no promises and no iterators. */
const ASKED_OF_MACHINES: Partial<Record<Operation["kind"], string>> = {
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

/** The table in the docs: each method, and the heading of its column. */
function told(): ReadonlyMap<string, string> {
  const text = readFileSync("docs/internals/simulator.md", "utf8");
  const [, table = ""] = /\n## What programs use\n[\s\S]*?\n(\|[\s\S]*?)\n\n/.exec(text) ?? [];
  const [heads = [], , ...rows] = table.split("\n").map((row) => row.split("|").map((cell) => cell.trim()));
  return new Map(
    rows.flatMap((cells) =>
      cells.slice(2).flatMap((cell, column) =>
        [...cell.matchAll(/`(\w+)`/g)].map(([, name]) => {
          const owner = cells[1]?.replaceAll("`", "");
          return [`${owner}.${name}`, heads[column + 2] ?? ""] as const;
        }),
      ),
    ),
  );
}

test("the table of methods has each that is public, on the tiers whose programs use it", async () => {
  const asked = new Set<string | undefined>(["node.stop"]);
  for (let seed = 1; seed <= 30; seed += 1)
    for (const { kind } of generateForMachines(`interface ${seed}`).operations)
      asked.add(ASKED_OF_MACHINES[kind]);
  const expected = [...told()].flatMap(([method, column]) => (column === "neither" ? [] : [method]));
  const called = await calledDuring(async (soFar) => {
    for (let seed = 1; seed <= 10 && !expected.every((method) => soFar.has(method)); seed += 1)
      await runShellSeed(generateShellPlan(`interface ${seed}`));
  });
  const seen = METHODS.map(({ method }) => {
    if (!called.has(method)) return [method, "neither"] as const;
    return [method, asked.has(method) ? "machine and shell" : "shell alone"] as const;
  });
  expect(seen.length).toBeGreaterThan(35);
  expect(Object.fromEntries(told())).toEqual(Object.fromEntries(seen));
});
