import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { Programs } from "../../support/docs/sample-runner.ts";
import type { OsProcess } from "../../support/processes/os-process.ts";

/** A sample user program with its own resolver, handler and workload. It prints its results at the end. */
const SHOP = `
import { simulate } from "rollcall/testing";

const most = ({ contenders }) => {
  const [best] = [...contenders].sort((left, right) => right.meta - left.meta);
  return { keep: best.pid, losers: "notify" };
};
const seen = [];
const report = await simulate({
  seed: process.argv[2],
  options: { resolve: most },
  async workload(sim) {
    const [a, b, c] = sim.nodes;
    const counter = (node) => {
      let sum = 0;
      return async (amount) => {
        await sim.sleep(5);
        sum += amount;
        seen.push(node.name + " has " + sum + " at " + sim.nowMs);
        return sum;
      };
    };
    sim.partition([a], [b, c]);
    await sim.sleep(10_000);
    for (const node of [a, b]) await node.names.register("counter", node.spawn(counter(node)), { meta: sim.random() });
    sim.heal();
    await sim.settle();
    for (let call = 0; call < 5; call += 1)
      seen.push(await sim.pick(sim.nodes).call({ name: "counter" }, Math.floor(sim.random() * 10)));
  },
  check(sim) {
    const holders = new Set(sim.nodes.map((node) => node.names.whereis("counter")?.pid));
    if (holders.size !== 1) throw new Error(holders.size + " hold it");
    seen.push(...holders);
  },
});
console.log(JSON.stringify({ seen, report }));
console.log("done");
`;

const UNDER_NODE_TEST = `
import assert from "node:assert";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { simulate } from "rollcall/testing";

const earlyInterval = setInterval;
test("virtual time", async () => {
  const ids = new Set();
  async function workload() {
    setInterval(() => {}, 60_000);
    earlyInterval(() => {}, 60_000);
    await delay(400_000);
    ids.add(randomUUID() + Date.now());
  }
  for (const seed of ["a", "a", "b"]) await simulate({ seed, nodes: 1, workload });
  assert.equal(ids.size, 2);
  await delay(1);
  console.log("real again");
});
`;

describe("rollcall/testing, as a program imports it", () => {
  let programs: Programs;
  beforeEach(() => {
    programs = new Programs("testing");
  });
  afterEach(() => programs.end());

  const outputOf = async (program: OsProcess, last: string): Promise<string> => {
    await program.says(`${last}\n`);
    expect(await program.ended()).toBe(0);
    return program.output;
  };

  test("the simulation test kit gives identical runs for the same seed, and different runs for another", async () => {
    const run = (name: string, seed: string) => outputOf(programs.run(name, SHOP, seed), "done");
    const [first, again, other] = await Promise.all([
      run("first", "5"),
      run("again", "5"),
      run("other", "6"),
    ]);
    const { seen, report } = JSON.parse(first.replace("done", "")) as { seen: unknown[]; report: unknown };
    expect(seen).toHaveLength(11);
    expect(report).toMatchObject({ seeds: 1, events: expect.any(Number), virtualMs: expect.any(Number) });
    expect(again).toBe(first);
    expect(other).not.toBe(first);
  });

  test("a simulation runs under node:test, and forgotten intervals do not keep the program alive", async () => {
    expect(await outputOf(programs.run("runner", UNDER_NODE_TEST), "real again")).toMatch(/pass 1/);
  });
});
