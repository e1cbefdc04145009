import { expect, test } from "vitest";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import { shardOf } from "../../../../../../src/features/objects/shards.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { startCluster } from "../../cluster.ts";

function makeBell(rings: string[], nowMs: () => number, fails: () => boolean = () => false) {
  return defineObject("bell", {
    state: () => ({ rings: 0 }),
    idleMs: 1_000,
    calls: {
      set(self, afterMs: number | undefined) {
        self.alarm(afterMs);
        return self.alarmMs;
      },
      setThenThrow(self, afterMs: number) {
        self.alarm(afterMs);
        throw new Error("no");
      },
    },
    reads: { rings: (state) => state.rings },
    onAlarm(self) {
      if (fails()) throw new Error("not yet");
      self.state.rings += 1;
      self.after(() => rings.push(`${String(self.key)} ${Math.round(nowMs() / 1_000)}`));
    },
  });
}

test("an alarm fires once even if its object was deactivated and its node crashed", async () => {
  const { nodes, shells, store } = await startCluster("alarms", "a", "b", "c");
  const [a, b, c] = nodes;
  const rings: string[] = [];
  const Bell = makeBell(rings, () => shells.clock.now().monotonicMs);
  for (const node of [a, b]) node.host(Bell, { store });
  await shells.run(10_000);
  const beganAtS = Math.round(shells.clock.now().monotonicMs / 1_000);
  const keys = ["one", "two", "three", "four", "five", "six"];
  for (const key of keys) await shells.until(c.object(Bell, key).set(100_000));
  await shells.until(c.object(Bell, "seven").set(100_000));
  await shells.until(c.object(Bell, "seven").set(undefined));
  await shells.run(50_000);
  shells.network.kill("a");
  await shells.run(100_000);
  expect(rings.toSorted()).toEqual(keys.map((key) => `${key} ${beganAtS + 100}`).toSorted());
  for (const key of keys) expect(await shells.until(c.object(Bell, key).rings())).toBe(1);
});

test("an object without a store stays active while it has a pending alarm", async () => {
  const { nodes, shells } = await startCluster("alarms in memory", "a");
  const [a] = nodes;
  const rings: string[] = [];
  let failures = 3;
  const Bell = makeBell(
    rings,
    () => shells.clock.now().monotonicMs,
    () => {
      failures -= 1;
      return failures >= 0;
    },
  );
  a.host(Bell);
  await shells.until(a.object(Bell, "x").set(60_000));
  await shells.until(
    a
      .object(Bell, "x")
      .setThenThrow(1)
      .catch(() => undefined),
  );
  await shells.run(59_000);
  expect(rings).toEqual([]);
  await shells.run(2_000);
  expect(failures).toBe(2);
  await shells.run(30_000);
  expect(rings).toHaveLength(1);
});

test("an alarm that becomes due while its object is busy fires exactly once", async () => {
  const { nodes, shells, store } = await startCluster("busy alarms", "a");
  const [a] = nodes;
  const Bell = defineObject("busy bell", {
    state: () => [] as string[],
    calls: {
      set(self, afterMs: number) {
        self.state.push("set");
        self.alarm(afterMs);
      },
      async work(_self, fails: boolean) {
        await pause(shells.clock, 2_000);
        if (fails) throw new Error("as planned");
      },
    },
    reads: { seen: (state) => state },
    onAlarm: (self) => void self.state.push("rings"),
  });
  a.host(Bell, { store });
  const bell = a.object(Bell, "x");
  await shells.until(bell.set(1_000));
  await shells.until(bell.work(true).catch(() => undefined));
  await shells.run(1_000);
  expect(await shells.until(bell.seen())).toEqual(["set", "rings"]);
  await shells.until(bell.set(1_000));
  // These calls are queued ahead of the alarm.
  const calls = Promise.all([bell.work(false), bell.set(10_000)]);
  await shells.until(calls);
  await shells.run(5_000);
  expect(await shells.until(bell.seen())).toEqual(["set", "rings", "set", "set"]);
  await shells.run(6_000);
  expect(await shells.until(bell.seen())).toEqual(["set", "rings", "set", "set", "rings"]);
});

test("a failed alarm keeps its retry time even if other calls throw meanwhile", async () => {
  const { nodes, shells, store } = await startCluster("failing alarms", "a");
  const [a] = nodes;
  let rings = 0;
  const Bell = defineObject("failing bell", {
    state: () => 0,
    calls: {
      set: (self) => self.alarm(0),
      fail: () => {
        throw new Error("as planned");
      },
    },
    onAlarm: () => {
      rings += 1;
      throw new Error("not yet");
    },
  });
  a.host(Bell, { store });
  const bell = a.object(Bell, "x");
  await shells.until(bell.set());
  await shells.run(100);
  for (let call = 0; call < 10; call += 1) await shells.until(bell.fail().catch(() => undefined));
  await shells.run(1_000);
  expect(rings).toBe(1);
});

test("an object's alarm still fires when it is queued behind a call that stops the object", async () => {
  const { nodes, shells, store } = await startCluster("an end before an alarm", "a");
  const [a] = nodes;
  const rings: string[] = [];
  const Bell = defineObject("ending bell", {
    state: () => 0,
    calls: {
      set: (self) => self.alarm(1_000),
      work: () => pause(shells.clock, 2_000),
      stop: (self) => self.end(),
    },
    onAlarm: (self) => void rings.push(String(self.key)),
  });
  a.host(Bell, { store });
  const bell = a.object(Bell, "x");
  await shells.until(bell.set());
  await shells.until(Promise.all([bell.work(), bell.stop()]));
  await shells.run(100);
  expect(rings).toEqual(["x"]);
});

test("an alarm set during a partition fires even if the other side ends up owning the object", async () => {
  const { nodes, shells, store } = await startCluster("split alarms", "a", "b", "c");
  const [a, b] = nodes;
  const rings: string[] = [];
  const Bell = makeBell(rings, () => shells.clock.now().monotonicMs);
  for (const node of [a, b]) node.host(Bell, { store });
  const keys = ["one", "two", "three", "four", "five", "six"];
  for (const key of keys) await shells.until(a.object(Bell, key).set(undefined));
  shells.network.partition([["a"], ["b", "c"]]);
  await shells.run(15_000);
  // By now each side of the split runs all objects and has searched the store for alarms.
  for (const key of keys)
    for (const node of [b, a]) await shells.until(node.object(Bell, key).set(undefined));
  await shells.run(2_000);
  for (const key of keys) await shells.until(a.object(Bell, key).set(10_000));
  const dueAtS = Math.round(shells.clock.now().monotonicMs / 1_000) + 10;
  shells.network.heal();
  await shells.run(40_000);
  expect(rings.toSorted()).toEqual(keys.map((key) => `${key} ${dueAtS}`).toSorted());
});

test("unreadable alarms in some shards do not stop alarms in other shards from firing", async () => {
  const { nodes, shells, store } = await startCluster("damaged alarms", "a");
  const rings: string[] = [];
  const Bell = makeBell(rings, () => shells.clock.now().monotonicMs);
  nodes[0].host(Bell, { store });
  const keys = Array.from({ length: 40 }, (_, index) => `bell ${index}`);
  keys.sort((one, other) => shardOf("bell", one) - shardOf("bell", other));
  const damaged = new Set(keys.splice(0, 10).map((key) => shardOf("bell", key)));
  const due = store.due.bind(store);
  store.due = async (type, shard, ...rest) => {
    if (damaged.has(shard)) throw new Error(`shard ${shard} is damaged`);
    return due(type, shard, ...rest);
  };
  const healthy = keys.filter((key) => !damaged.has(shardOf("bell", key)));
  const setAtS = Math.round(shells.clock.now().monotonicMs / 1_000);
  await shells.until(Promise.all(healthy.map((key) => nodes[0].object(Bell, key).set(100_000))));
  await shells.run(110_000);
  expect(rings.toSorted()).toEqual(healthy.map((key) => `${key} ${setAtS + 100}`).toSorted());
});

test("an alarm starts its object in the right shard after the key-to-shard mapping has changed", async () => {
  const { nodes, shells, store } = await startCluster("alarms together", "a", "b", "c");
  const [a, b, c] = nodes;
  const rang = new Map<string, string>();
  const makeLamp = (together: (key: string) => string) =>
    defineObject("lamp", {
      state: () => 0,
      together: (key) => together(String(key)),
      calls: { set: (self, afterMs: number) => self.alarm(afterMs), where: (self) => self.pid },
      onAlarm: (self) => void rang.set(String(self.key), self.pid),
    });
  const Former = makeLamp((key) => key);
  const host = a.host(Former, { store });
  const keys = Array.from({ length: 12 }, (_, index) => `lamp ${index}`);
  for (const key of keys) await shells.until(a.object(Former, key).set(100_000));
  await shells.until(host.close());
  const Lamp = makeLamp((key) => `${key} elsewhere`);
  for (const node of [b, c]) node.host(Lamp, { store });
  await shells.run(110_000);
  for (const key of keys) expect(rang.get(key)).toBe(await shells.until(a.object(Lamp, key).where()));
});
