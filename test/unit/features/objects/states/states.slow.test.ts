import { expect, test } from "vitest";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import { encodeState, packState } from "../../../../../src/features/objects/host/activation/record.ts";
import { groupOf } from "../../../../../src/features/objects/host-meta.ts";
import type { States } from "../../../../../src/features/objects/states/types.ts";
import type { Key, ObjectStore } from "../../../../../src/features/objects/store.ts";
import { memoryObjects } from "../../../../../src/features/objects/stores/memory.ts";
import { failureOf, startCluster } from "../cluster.ts";

async function open(seed: string, isStored = true) {
  const { nodes, shells, store } = await startCluster(seed, "a", "b", "c");
  const hooks: string[] = [];
  const Counter = defineObject("counter", {
    version: 2,
    upgrade: (old) => ({ count: old as number }),
    together: (key) => (typeof key === "string" ? key : (key[0] as string)),
    state: () => ({ count: 0 }),
    onStart(self) {
      hooks.push(`start ${self.key}`);
      if (self.state.count < 0) throw new Error("negative");
    },
    onStop: (self, why) => void hooks.push(`stop ${self.key} ${why}`),
    onAlarm: (self) => void hooks.push(`alarm ${self.key}`),
    calls: {
      async add(self, afterMs = 0) {
        await new Promise<void>((resolve) => shells.clock.after(afterMs, resolve));
        self.state.count += 1;
        return self.state.count;
      },
      ring: (self, afterMs: number) => self.alarm(afterMs),
    },
    reads: { count: (state) => state.count },
  });
  const [a, b, c] = nodes;
  for (const node of [a, b]) node.host(Counter, isStored ? { store } : {});
  await shells.run(100);
  const counter = (key: Key, id?: string) => c.object(Counter, key, { id });
  return { shells, store, nodes, hooks, Counter, counter, states: c.states("counter") };
}

const line = (key: Key, state: unknown, more = {}): string => `${JSON.stringify({ key, state, ...more })}\n`;

async function exported(states: States): Promise<string[]> {
  const lines: string[] = [];
  for await (const text of states.export()) lines.push(text);
  return lines.sort();
}

test.each([
  ["persistent", true],
  ["in-memory", false],
])("reading the states of %s objects does not start those objects", async (_label, isStored) => {
  const { counter, hooks, shells, states } = await open("look", isStored);
  const keys = ["x1", "x2", ["x", "y"], "z"];
  await shells.until(states.import(keys.map((key) => line(key, { count: 4 }))));
  await shells.until(counter("running").add());
  const listed: Key[] = [];
  let after: string | undefined;
  do {
    const page = await shells.until(states.list({ prefix: "x", limit: 2, after }));
    listed.push(...page.keys);
    after = page.next;
  } while (after !== undefined);
  expect(listed.sort()).toStrictEqual([["x", "y"], "x1", "x2"]);
  expect(await shells.until(states.get(["x", "y"]))).toStrictEqual({
    key: ["x", "y"],
    version: 2,
    state: { count: 4 },
  });
  expect(await shells.until(states.get("missing"))).toBeUndefined();
  expect(await shells.until(exported(states))).toHaveLength(5);
  expect(await shells.until(counter("running").add())).toBe(2);
  expect(hooks).toStrictEqual(["start running"]);
});

test.each([
  ["a persistent", true],
  ["an in-memory", false],
])(
  "an administrator's change to %s object's state is queued in order with its calls",
  async (_label, isStored) => {
    const { Counter, counter, hooks, nodes, shells, states } = await open("queue", isStored);
    const watch = nodes[2].watch(Counter, "k", "count");
    const before = counter("k").add(500);
    await shells.run(100);
    const imported = states.import(line("k", { count: 10 }), { overwrite: true });
    await shells.run(100);
    const after = counter("k").add();
    expect(await shells.until(Promise.all([before, imported, after]))).toStrictEqual([
      1,
      { imported: 1, unchanged: 0, skipped: 0 },
      11,
    ]);
    await shells.eventually(() => watch.current?.value === 11, 1_000);
    expect(await shells.until(states.import(line("k", { count: 3 })))).toMatchObject({ skipped: 1 });
    expect(hooks).toStrictEqual(["start k", `stop k ${isStored ? "ended" : "drained"}`, "start k"]);
    expect(await shells.until(states.delete("k"))).toBe(true);
    await shells.eventually(() => watch.current?.value === 0, 1_000);
  },
);

test.each([
  ["a persistent", true],
  ["an in-memory", false],
])("importing or deleting %s object's state also updates its alarm", async (_label, isStored) => {
  const { counter, hooks, shells, states } = await open("alarms", isStored);
  await shells.until(counter("deleted").ring(2_000));
  expect(await shells.until(states.delete("deleted"))).toBe(true);
  expect(await shells.until(states.delete("deleted"))).toBe(false);
  const { wallMs } = shells.clock.now();
  const ringing = (key: string, afterMs: number) => line(key, { count: 1 }, { alarmMs: wallMs + afterMs });
  await shells.until(states.import([ringing("soon", 1_000), ringing("late", 70_000)]));
  await shells.run(1_500);
  expect(hooks).toContain("alarm soon");
  await shells.run(70_000);
  expect(hooks).toContain("alarm late");
  expect(hooks.filter((hook) => hook.includes("deleted"))).toStrictEqual([
    "start deleted",
    "stop deleted ended",
  ]);
});

test("importing exported object states restores their versions and idempotency ids", async () => {
  const { counter, shells, states } = await open("restore");
  await shells.until(counter("k", "once").add());
  await shells.until(states.import(line("old", 7, { version: 1 })));
  const lines = await shells.until(exported(states));
  expect(await shells.until(states.import(lines))).toStrictEqual({ imported: 0, unchanged: 2, skipped: 0 });
  for (const key of ["k", "old"]) await shells.until(states.delete(key));
  await shells.until(states.import(lines));
  expect(await shells.until(exported(states))).toStrictEqual(lines);
  expect(await shells.until(counter("k", "once").add())).toBe(1);
  expect(await shells.until(counter("old").count())).toBe(7);
});

test("a state export succeeds when many large states follow small ones", async () => {
  const { shells, states, store } = await open("large");
  const keys = Array.from({ length: 63 }, (_, index) => `k${100 + index}`);
  await shells.until(states.import(keys.map((key) => line(key, 0))));
  const { bytes } = packState(encodeState("x".repeat(3_000_000)).bytes, undefined);
  const large = { version: 2, alarmMs: undefined, state: bytes };
  const small = { ...large, state: packState(encodeState(0).bytes, undefined).bytes };
  // After 31 small states, the export reads 32 at once, which is more than a host transfers at a time.
  let reads = 0;
  store.read = async () => {
    reads += 1;
    return reads <= 31 ? small : large;
  };
  const count = async (): Promise<number> => {
    let lines = 0;
    for await (const _ of states.export({ timeoutMs: 900 })) lines += 1;
    return lines;
  };
  expect(await shells.until(count())).toBe(63);
});

test("a state import completes even if it exceeds the limit on bytes in flight", async () => {
  const { shells, states } = await open("window");
  // The window is 16 MiB, so the last state has to wait for the release of an earlier one.
  const lines = ["a", "b"].map((key) => line(key, "x".repeat(8 * 1_048_576)));
  expect(await shells.until(states.import([...lines, line("c", 0)]))).toMatchObject({ imported: 3 });
});

test("importing a valid state repairs an object that cannot start", async () => {
  const { counter, shells, states } = await open("repair");
  await shells.until(states.import(line("k", { count: -1 })));
  expect(await shells.until(failureOf(counter("k").add()))).toMatchObject({ code: "CALL_FAILED" });
  await shells.until(states.import(line("k", { count: 1 }), { overwrite: true }));
  expect(await shells.until(counter("k").add())).toBe(2);
});

test("one invalid line makes a whole state import fail", async () => {
  const { shells, states } = await open("bad");
  const failure = await shells.until(failureOf(states.import(`${line("a", 1)}\n{"key":"b"}`)));
  expect(failure).toMatchObject({ code: "INVALID_ARGUMENT", message: expect.stringContaining("Line 3") });
  expect(await shells.until(states.list())).toStrictEqual({ keys: [] });
});

test("states imported into in-memory objects survive the drain of a node", async () => {
  const { nodes, shells, states } = await open("drain", false);
  const lines = Array.from({ length: 100 }, (_, count) => line(`k${count}`, { count }));
  const onProgress = (done: number, total?: number): void => {
    if (total !== undefined && done === 20) void nodes[0].drain();
  };
  await shells.until(states.import(lines, { onProgress }));
  expect(await shells.until(exported(states))).toHaveLength(100);
});

test("errors from the state inspection API say what is missing or unsupported", async () => {
  const { nodes, shells, states, store } = await open("errors");
  const [a, , c] = nodes;
  const failure = (promise: Promise<unknown>) => shells.until(failureOf(promise));
  expect(await failure(c.states("nothing").list())).toMatchObject({ code: "NOT_HOSTED" });
  const inner = memoryObjects();
  const own: ObjectStore = {
    claim: inner.claim.bind(inner),
    save: inner.save.bind(inner),
    due: inner.due.bind(inner),
  };
  a.host(defineObject("own", { state: () => 0, calls: {} }), { store: own });
  await shells.run(100);
  await shells.until(c.states("own").import(line("k", 1)));
  const unsupported = (text: string) => ({ code: "NOT_SUPPORTED", message: expect.stringContaining(text) });
  expect(await failure(c.states("own").list())).toMatchObject(unsupported("no list() method"));
  expect(await failure(c.states("own").get("k"))).toMatchObject(unsupported("no read() method"));
  expect(await shells.until(c.states("own").delete("k"))).toBe(true);
  store.refuse();
  for (const failed of [failure(states.list()), failure(states.delete("k"))])
    expect(await failed).toMatchObject({
      code: "CALL_FAILED",
      message: expect.stringContaining("store refuses"),
    });
});

test("a hosting node rejects a plain JSON message that imitates an internal request to change a state", async () => {
  const { nodes, shells } = await open("json");
  const host = nodes[2].groups.members(groupOf("counter"))[0]?.pid;
  const failure = await shells.until(failureOf(nodes[2].call(host as never, [6, "id", 0, 2, [1]])));
  expect(failure).toMatchObject({ code: "CALL_FAILED", message: expect.stringContaining("not a request") });
});

test("an in-memory object keeps its state if an imported replacement exceeds the memory limit", async () => {
  const { Counter, shells } = await open("no room");
  const Small = defineObject("small", Counter.definition);
  const node = await shells.start("d", { limits: { objectBytes: 1_048_576 } });
  node.host(Small);
  await shells.until(node.object(Small, "k").add());
  const large = line("k", { count: 9, padding: "x".repeat(900_000) });
  const failure = await shells.until(failureOf(node.states(Small).import(large, { overwrite: true })));
  expect(failure).toMatchObject({ message: expect.stringContaining("limits.objectBytes") });
  expect(await shells.until(node.object(Small, "k").count())).toBe(1);
});

test("a deleted object is not recreated by a pending retry of its alarm", async () => {
  const { hooks, shells, states } = await open("retry");
  await shells.until(states.import(line("k", { count: -1 }, { alarmMs: 1 })));
  await shells.eventually(() => hooks.includes("start k"));
  await shells.run(100);
  expect(await shells.until(states.delete("k"))).toBe(true);
  hooks.length = 0;
  await shells.run(60_000);
  expect(hooks).toStrictEqual([]);
});
