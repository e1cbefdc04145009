import { expect, test } from "vitest";
import { defineObject, objectNamed } from "../../../../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../../../../src/features/objects/store.ts";
import { CallFailedError, NodeDownError } from "../../../../../../src/kernel/errors/errors.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { failureOf, startCluster } from "../../cluster.ts";

const Log = defineObject("log", {
  state: () => ({ lines: [] as string[] }),
  calls: {
    add(self, line: string) {
      self.state.lines.push(line);
      return self.pid;
    },
  },
  reads: { lines: ({ lines }) => lines },
  merge: (mine, theirs) => ({ lines: [...new Set([...mine.lines, ...theirs.lines])].toSorted() }),
});

test("a rolling deployment moves each object once, and no call fails", async () => {
  const { nodes, shells, store } = await startCluster("deployment", "a1", "b1", "c1", "caller");
  const [a, b, c, caller] = nodes;
  for (const node of [a, b, c]) node.host(Log, { store, deployment: 1 });
  await shells.run(10_000);
  const keys = Array.from({ length: 20 }, (_, index) => `log ${index}`);
  const pids = new Map<string, Set<string>>(keys.map((key) => [key, new Set()]));
  const failures: unknown[] = [];
  let lines = 0;
  const load = async (ms: number): Promise<void> => {
    for (let spent = 0; spent < ms; spent += 100) {
      lines += 1;
      for (const key of keys)
        caller
          .object(Log, key)
          .add(String(lines))
          .then(
            (pid) => pids.get(key)?.add(pid),
            (error: unknown) => failures.push(error),
          );
      await shells.run(100);
    }
  };
  await load(500);
  for (const name of ["a2", "b2", "c2"]) {
    const node = await shells.start(name);
    node.host(Log, { store, deployment: 2 });
  }
  await load(10_000);
  for (const node of [a, b, c]) {
    const drained = node.drain();
    await load(1_000);
    await shells.until(drained);
  }
  await shells.run(5_000);
  expect(failures).toEqual([]);
  for (const key of keys) {
    const kept = await shells.until(caller.object(Log, key).lines());
    expect(kept).toEqual(Array.from({ length: lines }, (_, index) => String(index + 1)));
  }
  const moves = [...pids.values()].map((seen) => seen.size - 1);
  // Three new nodes join one after another, and each takes its share of the objects.
  expect(Math.max(...moves)).toBe(1);
});

test("each object runs on exactly one node when all nodes start at once", async () => {
  const { nodes, shells, store } = await startCluster("all at once", "a", "b", "c");
  for (const node of nodes) node.host(Log, { store });
  const calls = Array.from({ length: 30 }, (_, index) =>
    nodes.map((node) => node.object(Log, `log ${index}`).add(node.name)),
  );
  for (const made of calls) {
    const pids = await shells.until(Promise.all(made));
    expect(new Set(pids).size).toBe(1);
  }
});

test("in-memory objects keep all their changes through a healed network partition and a node's drain", async () => {
  const { nodes, shells } = await startCluster("merge", "a", "b", "c");
  const [a, b, c] = nodes;
  for (const node of [a, b]) node.host(Log);
  await shells.run(10_000);
  const keys = Array.from({ length: 30 }, (_, index) => `log ${index}`);
  for (const key of keys) await shells.until(c.object(Log, key).add("0 before"));
  shells.network.partition([["a"], ["b", "c"]]);
  await shells.run(20_000);
  for (const key of keys) {
    await shells.until(a.object(Log, key).add("1 on a"));
    await shells.until(b.object(Log, key).add("1 on b"));
  }
  shells.network.heal();
  await shells.run(20_000);
  for (const key of keys) {
    const lines = await shells.until(c.object(Log, key).lines());
    expect(lines).toContain("1 on a");
    expect(lines).toContain("1 on b");
  }
  await shells.until(a.drain());
  for (const key of keys) expect(await shells.until(c.object(Log, key).lines())).toHaveLength(3);
});

test("objects stay callable after a partition during which one of their owners left", async () => {
  const { nodes, shells, store } = await startCluster("left behind", "a", "b", "c");
  const [a, b, c] = nodes;
  for (const node of [a, b, c]) node.host(Log, { store });
  await shells.run(10_000);
  const keys = Array.from({ length: 12 }, (_, index) => `log ${index}`);
  shells.network.partition([["a"], ["b", "c"]]);
  await shells.run(20_000);
  for (const node of [a, b]) for (const key of keys) await shells.until(node.object(Log, key).add("one"));
  await shells.until(c.drain());
  shells.network.heal();
  await shells.run(20_000);
  for (const key of keys) expect(await shells.until(a.object(Log, key).add("two"))).toContain("/");
});

test("objects whose keys are grouped together run on the same node", async () => {
  const { nodes, shells, store } = await startCluster("together", "a", "b", "c");
  const [a, b, c] = nodes;
  const Device = defineObject("device", {
    state: () => 0,
    together: (key) => String(key).split("/")[0] ?? "",
    calls: { where: (self) => self.pid.slice(0, self.pid.lastIndexOf("/")) },
  });
  for (const node of [a, b]) node.host(Device, { store });
  await shells.run(10_000);
  const places = new Set<string>();
  for (let user = 0; user < 20; user += 1) {
    const found = new Set<string>();
    for (const device of ["phone", "tablet", "laptop"]) {
      const key = `user ${user}/${device}`;
      found.add(await shells.until(a.object(Device, key).where()));
      found.add(await shells.until(c.object(objectNamed<typeof Device>("device"), key).where()));
    }
    expect(found.size).toBe(1);
    for (const place of found) places.add(place);
  }
  expect(places.size).toBe(2);
});

test("a call fails with an unknown outcome when its object's node crashes", async () => {
  const { nodes, shells } = await startCluster("dies", "a", "b");
  const [a, b] = nodes;
  const Slow = defineObject("slow", {
    state: () => 0,
    calls: { wait: () => new Promise<void>((resolve) => shells.clock.after(60_000, resolve)) },
  });
  a.host(Slow);
  const call = failureOf(b.object(Slow, "x", { timeoutMs: 30_000 }).wait());
  await shells.run(1_000);
  shells.network.kill("a");
  const failure = await shells.until(call);
  expect(failure).toBeInstanceOf(NodeDownError);
  expect(failure).toMatchObject({ outcome: "unknown" });
});

test("a node cannot host an object type with settings that conflict with other nodes", async () => {
  const { nodes, shells, store } = await startCluster("unlike", "a", "b");
  const [a, b] = nodes;
  a.host(Log, { store });
  await shells.run(1_000);
  expect(() => b.host(Log)).toThrow(/All nodes must do the same/);
});

test("a node that leaves during an object's load does not take the object from its next owner", async () => {
  const { nodes, shells, store } = await startCluster("late claim", "a", "b");
  const [a, b] = nodes;
  let delayMs = 2_000;
  const late: ObjectStore = {
    async claim(...given) {
      await pause(shells.clock, delayMs);
      return store.claim(...given);
    },
    save: (...given) => store.save(...given),
    due: (...given) => store.due(...given),
  };
  a.host(Log, { store: late });
  await shells.run(1_000);
  const first = b.object(Log, "x").add("one");
  await shells.run(500);
  delayMs = 0;
  b.host(Log, { store: late });
  await shells.run(100);
  const drained = a.drain();
  await shells.until(first);
  for (let line = 0; line < 20; line += 1) {
    await shells.until(b.object(Log, "x").add(String(line)));
    await shells.run(200);
  }
  await shells.until(drained);
  expect(await shells.until(b.object(Log, "x").lines())).toHaveLength(21);
});

test("an object that cannot start leaves no process behind", async () => {
  const { nodes, shells, store } = await startCluster("no start", "a");
  const [a] = nodes;
  const Broken = defineObject("broken", {
    state: () => 0,
    calls: { get: (self) => self.state },
    onStart(self) {
      throw new Error(`${self.pid} cannot start`);
    },
  });
  a.host(Broken, { store });
  const { processes } = a.stats();
  expect(await shells.until(failureOf(a.object(Broken, "x").get()))).toBeInstanceOf(CallFailedError);
  await shells.run(1_000);
  expect(a.stats().processes).toBe(processes);
});

test("a node drops its queued loads for a shard once it has handed the shard over", async () => {
  const { nodes, shells, store } = await startCluster("late in line", "b");
  const [a, b] = [await shells.start("a", { limits: { storeRequests: 8 } }), nodes[0]];
  const Together = defineObject("log", { ...Log.definition, together: () => "one shard" });
  const claims: string[] = [];
  const slow: ObjectStore = {
    async claim(...given) {
      claims.push(String(given[0].key));
      await pause(shells.clock, 4_000);
      return store.claim(...given);
    },
    save: (...given) => store.save(...given),
    due: (...given) => store.due(...given),
  };
  const first = a.host(Together, { store: slow });
  const keys = Array.from({ length: 50 }, (_, index) => `log ${index}`);
  const calls = keys.map((key) => b.object(Together, key, { timeoutMs: 60_000 }).add("one"));
  await shells.run(1_000);
  const closed = first.close();
  await shells.eventually(() => a.stats().objects.shards === 0);
  const whileOwned = claims.length;
  await shells.run(20_000);
  b.host(Together, { store });
  await shells.until(Promise.all(calls));
  await shells.until(closed);
  expect(whileOwned).toBeLessThan(keys.length);
  expect(claims.length).toBe(whileOwned);
});
