import { expect, test } from "vitest";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import { shardOf } from "../../../../../../src/features/objects/shards.ts";
import type { AnyDefinition, Self } from "../../../../../../src/features/objects/types.ts";
import { startCluster } from "../../cluster.ts";

const define = (parts: Partial<AnyDefinition>) =>
  defineObject("bell", {
    state: () => 0,
    calls: { set: (self: Self<unknown>, ms: number) => self.alarm(ms) },
    ...parts,
  });
const set = (ms: number) =>
  [
    { object: "bell", key: "k" },
    { call: "set", args: [ms] },
  ] as const;

test.each(["throws", "crashes"])(
  "an alarm is retried if its handler fails after saving the state (handler %s)",
  async (how) => {
    const { nodes, shells, store } = await startCluster(how, "a", "b");
    const [a, b] = nodes;
    const attempts: unknown[] = [];
    const Bell = define({
      async onAlarm(self) {
        self.state = Number(self.state) + 1;
        await self.save();
        if (attempts.push(self.state) > 1) return;
        if (how === "throws") throw new Error("the bank is down");
        shells.network.kill("a");
        await new Promise(() => undefined);
      },
    });
    a.host(Bell, { store, deployment: 1 });
    await shells.run(100);
    b.host(Bell, { store });
    await shells.until(b.call(...set(100)));
    await shells.run(4_000);
    expect(attempts).toEqual([1, 2]);
    await shells.run(40_000);
    expect(attempts).toEqual([1, 2]);
  },
);

test("a saved alarm is kept even if the handler that set it then throws", async () => {
  const { nodes, shells, store } = await startCluster("replaced", "a");
  let rings = 0;
  const Bell = define({
    async onAlarm(self) {
      rings += 1;
      self.alarm(10_000);
      await self.save();
      throw new Error("too late to undo");
    },
  });
  nodes[0].host(Bell, { store });
  await shells.until(nodes[0].call(...set(0)));
  await shells.run(9_000);
  expect(rings).toBe(1);
  await shells.run(2_000);
  expect(rings).toBe(2);
});

/** Starts node `b` with a stored object whose alarm is due in one second. */
async function withStoredAlarm(seed: string) {
  const stage = await startCluster(seed, "a", "b");
  const [a, b] = stage.nodes;
  a.host(define({ onAlarm() {} }), { store: stage.store });
  await stage.shells.until(a.call(...set(1_000)));
  await stage.shells.until(a.drain());
  return { ...stage, b };
}

test.each(["onStart", "upgrade"])(
  "an alarm is retried within seconds if its object fails to start (%s hook throws)",
  async (hook) => {
    const { b, shells, store } = await withStoredAlarm(hook);
    let tries = 0;
    let rings = 0;
    const failTwice = (): number => {
      tries += 1;
      if (tries <= 2) throw new Error("not up yet");
      return 0;
    };
    const onAlarm = (): void => {
      rings += 1;
    };
    b.host(define({ version: 2, upgrade: () => 0, onAlarm, [hook]: failTwice }), { store });
    await shells.run(4_000);
    expect(rings).toBe(1);
    expect(shells.problems).toMatchObject([{ details: { object: "bell", key: "k", error: "not up yet" } }]);
  },
);

test("an object without an alarm handler keeps its stored alarm and can still unload", async () => {
  const { b, shells, store } = await withStoredAlarm("no onAlarm");
  const host = b.host(define({ idleMs: 500, calls: { go: (self) => self.alarmMs } }), { store });
  expect(await shells.until(b.call({ object: "bell", key: "k" }, { call: "go" }))).toBeTypeOf("number");
  await shells.run(3_000);
  expect(b.stats().objects).toMatchObject({ active: 0, starts: 1 });
  expect(shells.problems).toMatchObject([{ message: expect.stringContaining("no onAlarm") }]);
  await shells.until(host.close());
  await shells.run(10);
  let hasRung = false;
  const onAlarm = (): void => {
    hasRung = true;
  };
  b.host(define({ onAlarm }), { store });
  await shells.eventually(() => hasRung, 3_000);
});

test("an alarm fires on time while its shard waits to move to a new node", async () => {
  const { b, shells, store } = await withStoredAlarm("waits to move");
  const c = await shells.start("c");
  let hasRung = false;
  const onAlarm = (): void => {
    hasRung = true;
  };
  const Bell = define({ onAlarm, calls: { go() {} } });
  b.host(Bell, { store });
  const neighbour = Array.from({ length: 10_000 }, (_, index) => `k${index}`).find(
    (key) => shardOf("bell", key) === shardOf("bell", "k"),
  );
  await shells.until(b.call({ object: "bell", key: neighbour ?? "" }, { call: "go" }));
  c.host(Bell, { store, deployment: 1 });
  await shells.run(2_000);
  expect(hasRung).toBe(true);
});

test("alarm failures of one object type do not suppress log entries of another type", async () => {
  const { nodes, shells } = await startCluster("two types", "a");
  const { definition } = define({ onAlarm: () => Promise.reject(new Error("boom")) });
  for (const object of ["one", "two"]) {
    nodes[0].host(defineObject(object, definition));
    await shells.until(nodes[0].call({ object, key: "k" }, { call: "set", args: [0] }));
  }
  await shells.run(10_000);
  expect(shells.log).toMatchObject([{ details: { object: "one" } }, { details: { object: "two" } }]);
});

test("a node started during a partition finds alarms set on the other side", async () => {
  const { nodes, shells, store } = await startCluster("born in a split", "a", "b");
  const [a, b] = nodes;
  const rung: unknown[] = [];
  const Bell = define({ onAlarm: (self) => void rung.push(self.key) });
  shells.network.partition([["a", "b"], ["late"]]);
  (await shells.start("late")).host(Bell, { store, deployment: 1 });
  await shells.run(2_000);
  a.host(Bell, { store });
  await shells.until(a.call(...set(1_000)));
  await shells.until(a.drain());
  shells.network.heal();
  b.host(Bell, { store });
  await shells.run(4_000);
  expect(rung).toEqual(["k"]);
});
