import { describe, expect, test } from "vitest";
import { defineObject, objectNamed } from "../../../../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../../../../src/features/objects/store.ts";
import type { AnyDefinition, Self } from "../../../../../../src/features/objects/types.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { failureOf, startCluster } from "../../cluster.ts";

const never = (): Promise<never> => new Promise(() => undefined);

function add(self: Self<number>, count: number): number {
  self.state += count;
  return self.state;
}

type Counter = ReturnType<
  typeof defineObject<
    number,
    { add: typeof add; work: (self: Self<number>, ms: number) => Promise<void> },
    Record<string, never>
  >
>;

/** Node `a` runs all objects, and `b` is ready to take them. Keys with the same first letter share a shard. */
async function setUp(
  hasStore: boolean,
  parts: Partial<AnyDefinition> = {},
  wrap = (store: ObjectStore) => store,
) {
  const { nodes, shells, store } = await startCluster("neighbours", "a", "b");
  const [a, b] = nodes;
  const type = defineObject("counter", {
    state: () => 0,
    together: (key) => String(key).split("/")[0] ?? "",
    calls: { add, work: (_self: unknown, ms: number) => pause(shells.clock, ms) } as never,
    ...parts,
  }) as unknown as Counter;
  a.host(type, { deployment: 1, store: hasStore ? wrap(store) : undefined });
  b.host(type, { store: hasStore ? store : undefined });
  await shells.run(500);
  const at = (key: string, timeoutMs = 2_000) => b.object(type, key, { timeoutMs });
  /** Calls the object every 100 ms until `work` settles. Fails if a call times out or is lost. */
  const callDuring = async (key: string, work: Promise<unknown>): Promise<void> => {
    let isOver = false;
    void work.then(() => {
      isOver = true;
    });
    for (let count = (await shells.until(at(key).add(0))) + 1; !isOver; count += 1) {
      await shells.run(100);
      expect(await shells.until(at(key).add(1))).toBe(count);
    }
  };
  return { a, b, at, callDuring, shells, store, type };
}

describe.each([
  ["with a store", true],
  ["without a store", false],
])("draining a node %s", (_, hasStore) => {
  test("a drain lets a long call finish while serving other objects in its shard", async () => {
    const { a, at, callDuring, shells } = await setUp(hasStore);
    const slow = at("s/slow", 20_000);
    const calls = Promise.all([slow.add(1), slow.work(7_000), slow.work(7_000), slow.add(1)]);
    await shells.run(100);
    const beganAtMs = shells.clock.now().monotonicMs;
    await callDuring("s/idle", a.drain());
    expect(shells.clock.now().monotonicMs - beganAtMs).toBeLessThan(8_000);
    expect(await shells.until(calls)).toEqual([1, undefined, undefined, 2]);
  });

  test.each(["onStart", "onStop"])(
    "a draining node keeps serving its other objects while one object's %s hook hangs",
    async (hook) => {
      const { a, at, callDuring, shells } = await setUp(hasStore, {
        [hook]: (self: Self<number>) =>
          self.key === "s/slow" && self.pid.startsWith("a@") ? never() : undefined,
      });
      void failureOf(at("s/slow").add(1));
      await shells.until(at("s/idle").add(1));
      await callDuring("s/idle", a.drain());
    },
  );

  test("a drain completes without failing calls even if a shard receives calls continuously", async () => {
    const { a, at, shells } = await setUp(hasStore);
    let isDrained = false;
    const workers = [0, 1, 2, 3].map(async (index) => {
      await pause(shells.clock, index * 200);
      while (!isDrained) await at(`s/${index}`, 5_000).work(800);
    });
    await shells.run(1_000);
    await shells.until(a.drain(), 6_000);
    isDrained = true;
    await shells.until(Promise.all(workers));
  });

  test.each([5_000, 1_500])(
    "a drain hands over all states within a %i ms deadline while calls hang in 100 shards",
    async (deadlineMs) => {
      const stopped: unknown[] = [];
      const { a, at, shells } = await setUp(hasStore, { onStop: (self) => void stopped.push(self.key) });
      const shards = Array.from({ length: 100 }, (_, index) => index);
      const keys = shards.flatMap((shard) => [`${shard}/hung`, `${shard}/idle`, `other ${shard}`]);
      const addToAll = () => shells.until(Promise.all(keys.map((key) => at(key).add(1))));
      await addToAll();
      for (const shard of shards) void failureOf(at(`${shard}/hung`, 60_000).work(60_000));
      await shells.run(100);
      await shells.until(a.drain({ deadlineMs }), deadlineMs + 100);
      expect(stopped).toHaveLength(200);
      expect(await addToAll()).toEqual(keys.map(() => 2));
    },
  );

  test.each(["s/total", "other"])(
    'an object\'s stop hook can call another object (key "%s") while its node drains',
    async (total) => {
      const onStop = async (self: Self<unknown>): Promise<void> => {
        if (self.key !== total)
          await self.object(objectNamed<Counter>("counter"), total).add(self.state as number);
      };
      const { a, at, shells } = await setUp(hasStore, { onStop });
      for (const key of [total, "s/1", "s/2"]) await shells.until(at(key).add(3));
      await shells.until(a.drain(), 2_000);
      expect(await shells.until(at(total).add(0))).toBe(9);
      expect(shells.problems).toEqual([]);
    },
  );

  test("a drain completes even if two objects keep restarting each other from their stop hooks", async () => {
    const onStop = async (self: Self<unknown>): Promise<void> =>
      void (await self.object(objectNamed<Counter>("counter"), self.key === "s/1" ? "s/2" : "s/1").add(1));
    const { a, at, shells } = await setUp(hasStore, { onStop });
    await shells.until(at("s/1").add(1));
    await shells.until(a.drain(), 2_000);
    expect(shells.problems).toMatchObject([{ message: "onStop of an object threw an error." }]);
  });
});

test("a drain serves other objects in the shard while one object's save hangs", async () => {
  const { a, at, callDuring, shells } = await setUp(true, {}, (store) => ({
    claim: (...given) => store.claim(...given),
    save: (...given) => (given[0].key === "s/slow" ? never() : store.save(...given)),
    due: (...given) => store.due(...given),
  }));
  void failureOf(at("s/slow").add(1));
  await shells.run(100);
  await callDuring("s/idle", a.drain());
});

test("an object's stop hook can call objects of another type while the only node drains", async () => {
  const { nodes, shells, store } = await startCluster("last", "a", "b");
  const [a, b] = nodes;
  const Total = defineObject("total", { state: () => 0, calls: { add }, onStop() {} });
  const Meter = defineObject("meter", {
    state: () => 0,
    calls: { add },
    async onStop(self) {
      await pause(shells.clock, self.state * 100);
      await self.object(Total, "all").add(self.state);
    },
  });
  for (const type of [Total, Meter]) a.host(type, { store });
  for (const count of [1, 2, 3, 4, 5, 6]) await shells.until(a.object(Meter, `m${count}`).add(count));
  await shells.until(a.drain(), 2_000);
  b.host(Total, { store });
  expect(await shells.until(b.object(Total, "all").add(0))).toBe(21);
});

test.each([
  ["object method", "call"],
  ["process handler", "handler"],
  ["onNotice callback", "onNotice"],
  ["singleton", "singleton"],
])("a running %s can still call objects while the only node drains", async (_, from) => {
  const { nodes, shells, store } = await startCluster(from, "a");
  const [a] = nodes;
  const Total = defineObject("total", { state: () => 0, calls: { add } });
  const totals: number[] = [];
  const work = async (
    total: { add(count: number): Promise<number> } = a.object(Total, "all"),
  ): Promise<void> => {
    await pause(shells.clock, 600);
    totals.push(await total.add(1));
  };
  const Job = defineObject("job", {
    state: () => 0,
    calls: { run: (self) => work(self.object(Total, "all")) },
  });
  for (const type of [Total, Job]) a.host(type, { store });
  if (from === "call") void a.object(Job, "k").run();
  if (from === "handler")
    a.send(
      a.spawn(() => work()),
      1,
    );
  if (from === "onNotice") a.spawn(undefined, { onNotice: () => work() });
  if (from === "singleton") a.singleton("job", () => () => work());
  await shells.run(200);
  await shells.until(a.drain(), 2_000);
  expect([totals, shells.problems]).toEqual([[1], []]);
});

describe("call cycles", () => {
  const Peer = objectNamed<ReturnType<typeof define>>("peer");
  const define = (onStart: AnyDefinition["onStart"]) =>
    defineObject("peer", {
      state: () => 0,
      onStart: onStart as never,
      calls: {
        ask: (self, key: string): Promise<unknown> => self.object(objectNamed<Counter>("peer"), key).add(1),
        add,
      },
      reads: { get: (state) => state },
    });

  test.each([
    ["back to the object's caller", { user: "room" }, "add", [["room", "user"]]],
    ["back to the object's caller (keys swapped)", { room: "user" }, "add", [["user", "room"]]],
    [
      "between two objects that start at once",
      { x: "y", y: "x" },
      "add",
      [
        ["x", "z"],
        ["y", "z"],
      ],
    ],
    ["to a read of the starting object", { x: "x" }, "get", [["x", "z"]]],
  ] as const)(
    "a call from onStart %s fails instead of deadlocking",
    async (name, asks: Record<string, string>, method, calls) => {
      const { nodes, shells, store } = await startCluster(name, "a", "b");
      const type = define(async (self) => {
        const other = asks[String(self.key)];
        if (other !== undefined) await self.object(Peer, other)[method](1);
      });
      for (const node of nodes) node.host(type, { store });
      await shells.run(500);
      const results = calls.map(([key, other]) => failureOf(nodes[0].object(type, key).ask(other)));
      const [first] = await shells.until(Promise.all(results), 2_000);
      const codes: unknown[] = [];
      for (let error = first; error instanceof Error; error = error.cause)
        codes.push(Reflect.get(error, "code"));
      expect(codes).toContain("CALL_CIRCLE");
    },
  );
});

test.each([
  ["one has none", undefined],
  ["they differ", (key: unknown) => `other ${key}`],
])("nodes report mismatched sharding functions when %s", async (name, together) => {
  const { nodes, shells, store } = await startCluster(name, "a", "b");
  const [a, b] = nodes;
  const Old = defineObject("seat", { state: () => 0, calls: { add }, together });
  a.host(Old, { store });
  b.host(defineObject("seat", { ...Old.definition, together: (key) => `hall ${key}` }), { store });
  await shells.run(500);
  expect(shells.problems).toHaveLength(together === undefined ? 2 : 0);
  const keys = Array.from({ length: 20 }, (_, index) => `k${index}`);
  const results = await shells.until(
    Promise.all(keys.map((key) => failureOf(a.object(Old, key, { timeoutMs: 1_000 }).add(1)))),
  );
  const messages = results.flatMap((result) => (result instanceof Error ? [result.message] : []));
  expect(messages.length).toBeGreaterThan(0);
  for (const text of [...messages, shells.log[0]?.message]) expect(text).toContain("disagree on together()");
});

test("a drain runs the stop hook of an object that finishes starting during the drain", async () => {
  const hooks: string[] = [];
  const { a, at, shells } = await setUp(true, {
    async onStart(self) {
      await pause(shells.clock, 600);
      hooks.push(`start ${self.pid[0]}`);
    },
    onStop: (self) => void hooks.push(`stop ${self.pid[0]}`),
  });
  const call = at("k").add(1);
  await shells.run(100);
  await shells.until(Promise.all([a.drain(), call]));
  expect(hooks).toEqual(["start a", "stop a", "start b"]);
});

test("a drain lets an object call run until 500 ms before the deadline", async () => {
  const { a, at, shells } = await setUp(true);
  const call = at("k", 10_000).work(4_450);
  await shells.run(100);
  await shells.until(a.drain({ deadlineMs: 5_000 }));
  await expect(shells.until(call)).resolves.toBeUndefined();
});

test("a draining node hands its object states to a node that joins while their stop hooks run", async () => {
  const { nodes, shells } = await startCluster("appears", "a", "b");
  const [a, b] = nodes;
  const Count = defineObject("count", {
    state: () => 0,
    calls: { add },
    onStop: () => pause(shells.clock, 200),
  });
  a.host(Count);
  const keys = Array.from({ length: 150 }, (_, index) => `k${index}`);
  const addToAll = () => shells.until(Promise.all(keys.map((key) => b.object(Count, key).add(1))));
  await addToAll();
  const drained = a.drain();
  await shells.run(50);
  b.host(Count);
  await shells.until(drained);
  expect(await addToAll()).toEqual(keys.map(() => 2));
});

test("reading a deleted object waits for its stop hook without blocking other objects", async () => {
  const { at, b, shells } = await setUp(true, {
    calls: { add, remove: (self: Self<unknown>) => self.end({ forget: true }) } as never,
    reads: { inspect: (state) => state },
    onStop: () => pause(shells.clock, 4_000),
  });
  await shells.until(at("s/gone").add(1));
  await shells.until(b.call({ object: "counter", key: "s/gone" }, { call: "remove" }));
  const read = Reflect.get(b.object(objectNamed("counter"), "s/gone"), "inspect")();
  await shells.run(200);
  expect(await shells.until(at("s/other", 500).add(1))).toBe(1);
  expect(await shells.until(read)).toBe(0);
});

test("a node stops serving a shard after losing a clash over its ownership, even during a drain", async () => {
  const { nodes, shells, store } = await startCluster("clash", "first", "spare", "third");
  const [winner, , loser] = nodes;
  const calls = { work: never, where: (self: Self<number>) => self.pid.split("@")[0] };
  const Box = defineObject("box", { state: () => 0, together: () => "one shard", calls });
  for (const node of nodes) node.host(Box, { store, deployment: node === loser ? 1 : 0 });
  shells.network.partition([["first"], ["spare", "third"]]);
  await shells.run(12_000);
  await shells.until(winner.object(Box, "idle").where());
  await shells.run(100);
  void failureOf(loser.object(Box, "hung").work());
  await shells.run(100);
  void loser.drain();
  await shells.run(500);
  const where = () =>
    Promise.all(nodes.map((node) => failureOf(node.object(Box, "idle", { timeoutMs: 500 }).where())));
  expect(await shells.until(where())).toContainEqual({ resolved: "third" });
  shells.network.heal();
  await shells.eventually(() => winner.nodes().length === 3);
  await shells.run(1_000);
  expect(await shells.until(where())).not.toContainEqual({ resolved: "third" });
});
