import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../../../src/api/cluster-node.ts";
import { defineObject, objectNamed } from "../../../../../../src/features/objects/define.ts";
import { simulate } from "../../../../../../src/testing.ts";

type ThreeNodes = readonly [ClusterNode, ClusterNode, ClusterNode];

const sleep = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));
const range = <T>(length: number, make: (index: number) => T): T[] =>
  Array.from({ length }, (_, index) => make(index));

const Relay = defineObject("relay", { state: () => 0, calls: { pass: (_, _path: string[]) => undefined } });
const stocks = objectNamed<typeof Relay>("stock");

/** Each path lists the keys of a chain of calls. Keys with the same first letter share a shard. */
test.for([
  { name: "a stored object", paths: ["a"], isStored: true },
  { name: "a strict object", paths: ["a"], strict: true },
  { name: "an object with slow calls", paths: ["a"], callMs: 600 },
  { name: "an object with a slow onStop", paths: ["a"], stopMs: 1_200 },
  { name: "a chain in one shard", paths: ["a a2 a3"], isStored: true },
  { name: "a chain that returns to its shard", paths: ["a b a2"], stopMs: 10 },
  { name: "two shards that call each other", paths: ["a b2", "b a2"] },
])("a drain fails no call while objects keep calling $name", async (given) => {
  const { callMs = 100, isStored, paths, stopMs, strict = false } = given;
  const Stock = defineObject("stock", {
    strict,
    state: () => 0,
    together: (key) => key[0] ?? "",
    calls: {
      async pass(self, [next, ...rest]: string[]) {
        await sleep(callMs);
        if (next !== undefined) await self.object(stocks, next).pass(rest);
      },
    },
    reads: { look: (state) => state },
    ...(stopMs !== undefined && { onStop: () => sleep(stopMs) }),
  });
  const User = defineObject("user", {
    state: () => 0,
    calls: { buy: (self, [first = "", ...rest]: string[]) => self.object(stocks, first).pass(rest) },
  });
  await simulate({
    seeds: 1,
    async workload({ nodes, objects }) {
      const [web, old, next] = nodes as ThreeNodes;
      const store = isStored ? objects : undefined;
      web.host(User);
      old.host(Stock, { store });
      const failures: unknown[] = [];
      let isRunning = true;
      const repeat = async (call: () => Promise<unknown>): Promise<void> => {
        while (isRunning) await call().catch((error: unknown) => failures.push(error));
      };
      const callers = paths.flatMap((path) => [
        ...range(3, (user) => repeat(() => web.object(User, `${path} ${user}`).buy(path.split(" ")))),
        repeat(() => sleep(100).then(() => web.object(Stock, path.slice(0, 1)).look())),
      ]);
      await sleep(500);
      next.host(Stock, { store });
      await sleep(200);
      await old.drain();
      isRunning = false;
      await Promise.all(callers);
      expect(failures).toEqual([]);
    },
  });
});

test.for([
  { strict: false, isStored: true },
  { strict: true, isStored: false },
])("an object's calls keep their order in a drain: %o", async ({ isStored, strict }) => {
  const Log = defineObject("log", {
    strict,
    state: () => 0,
    calls: { append: (self) => self.state++ },
    onStop: () => sleep(1_200),
  });
  const Writer = defineObject("writer", {
    state: () => 0,
    calls: {
      run: (self) =>
        Promise.all(range(150, (line) => sleep(10 * line).then(() => self.object(Log, "a").append()))),
    },
  });
  await simulate({
    seeds: 4,
    delayMs: [5, 30],
    async workload({ nodes, objects }) {
      const [web, old, next] = nodes as ThreeNodes;
      const store = isStored ? objects : undefined;
      web.host(Writer);
      old.host(Log, { store });
      await web.object(Log, "a").append();
      next.host(Log, { store });
      await sleep(200);
      const [positions] = await Promise.all([web.object(Writer, "a").run(), old.drain()]);
      expect(positions).toEqual(range(150, (line) => line + 1));
    },
  });
});

test.for([{ strict: false }, { strict: true }, { strict: true, receiverDrains: true }])(
  "states without a store survive a host that joins during a drain: %o",
  async ({ receiverDrains, strict }) => {
    const Cart = defineObject("cart", { strict, state: () => 0, calls: { add: (self) => ++self.state } });
    for (const afterMs of [4.5, 5.5, 6.5, 7.5, 8.5])
      await simulate({
        seeds: 1,
        delayMs: [1, 1],
        async workload(sim) {
          const [old, second, third] = sim.nodes as ThreeNodes;
          const addToAll = () => Promise.all(range(20, (user) => third.object(Cart, `${user}`).add()));
          old.host(Cart);
          await addToAll();
          second.host(Cart);
          await sleep(100);
          const drained = old.drain();
          await sleep(afterMs);
          sim.pause(second);
          third.host(Cart);
          await Promise.all([
            addToAll(),
            drained,
            receiverDrains && second.drain(),
            sleep(100).then(() => sim.resume(second)),
          ]);
          expect(await addToAll()).toEqual(range(20, () => 3));
        },
      });
  },
);
