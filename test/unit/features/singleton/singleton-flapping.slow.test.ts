import { expect, test } from "vitest";
import type { NodeOptions } from "../../../../src/node/options.ts";
import { keepBy } from "../../../../src/resolve/resolvers.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** Starts a singleton on node `a`, with `b` and `c` as candidates, and records on which nodes an instance ends. */
async function setUp(options: Partial<NodeOptions> = {}) {
  const shells = new Shells("flapping");
  const ended: string[] = [];
  for (const name of ["a", "b", "c"]) {
    const node = await shells.start(name, options);
    node.singleton("job", ({ signal }) => void signal.addEventListener("abort", () => ended.push(name)));
    await shells.run(500);
  }
  const repeat = async (times: number, outageMs: number, begin: () => () => void): Promise<void> => {
    for (let count = 0; count < times; count += 1) {
      const end = begin();
      await shells.run(outageMs);
      end();
      await shells.run(4_000);
    }
  };
  const disconnect =
    (...names: string[]) =>
    () => {
      for (const name of names) shells.network.disconnect(name);
      return () => names.forEach((name) => void shells.network.reconnect(name));
    };
  return { disconnect, ended, repeat, shells };
}

test("a node with a flapping connection does not keep taking a singleton back from a stable node", async () => {
  const { disconnect, ended, repeat } = await setUp();
  await repeat(4, 2_000, disconnect("a"));
  expect(ended).toEqual(["a"]);
});

test("a node that is partitioned again and again takes a singleton back from the others only once", async () => {
  const { ended, repeat, shells } = await setUp();
  await repeat(4, 12_000, () => shells.network.cut([["a"], ["b", "c"]]));
  expect(ended.filter((name) => name !== "a")).toHaveLength(1);
});

test("a singleton stays on its node while another node keeps losing its connection", async () => {
  const { disconnect, ended, repeat } = await setUp();
  await repeat(1, 15_000, disconnect("c"));
  await repeat(1, 2_000, disconnect("c"));
  await repeat(1, 15_000, disconnect("c"));
  await repeat(1, 300, disconnect("a", "b", "c"));
  await repeat(1, 15_000, disconnect("c"));
  expect(ended).toEqual(["c", "c", "c"]);
});

test("a singleton stays on its node after a long outage of the whole bus", async () => {
  const { disconnect, ended, repeat } = await setUp();
  await repeat(1, 15_000, disconnect("a", "b", "c"));
  expect([...ended].sort()).toEqual(["b", "c"]);
});

test("a custom resolver decides a name clash between singletons", async () => {
  const { disconnect, ended, repeat } = await setUp({
    resolve: keepBy(({ pid }) => Number(pid.includes("a@"))),
  });
  await repeat(2, 2_000, disconnect("a"));
  expect(ended.map((name) => name === "a")).toEqual([false, false]);
});
