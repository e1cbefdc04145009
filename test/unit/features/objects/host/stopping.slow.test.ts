import { expect, test } from "vitest";
import { objectTypesOf } from "../../../../../src/api/overview.ts";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { failureOf, startCluster } from "../cluster.ts";

const never = (): Promise<void> => new Promise(() => undefined);

test("a stopped node fires no alarms, saves nothing, and notifies its objects", async () => {
  const { nodes, shells, store } = await startCluster("stopped", "a", "b");
  const [a, b] = nodes;
  const seen: string[] = [];
  const Bell = defineObject("bell", {
    state: () => 0,
    calls: {
      set: (self) => self.alarm(5_000),
      async wait(self) {
        self.signal.addEventListener("abort", () => seen.push("aborted"));
        await pause(shells.clock, 2_000);
        await self.save().catch(() => seen.push("not saved"));
      },
    },
    onAlarm: () => void seen.push("rings"),
    onStop: () => void seen.push("stops"),
  });
  a.host(Bell, { store });
  await shells.until(a.object(Bell, "x").set());
  const waiting = failureOf(b.object(Bell, "y").wait());
  await shells.run(1_000);
  await shells.until(a.stop());
  expect(await shells.until(waiting)).toMatchObject({ outcome: "unknown" });
  await shells.run(120_000);
  expect(seen).toEqual(["aborted", "not saved"]);
});

test("a call that ignores its abort signal cannot block its object's move to another node", async () => {
  const { nodes, shells, store } = await startCluster("ignores", "a", "b");
  const [a, b] = nodes;
  let late: unknown;
  const Deaf = defineObject("deaf", {
    state: () => 0,
    calls: {
      async wait(self) {
        await pause(shells.clock, 60_000);
        try {
          self.state = 5;
        } catch (error) {
          late = error;
        }
      },
      add: (self) => {
        self.state += 1;
        return self.state;
      },
    },
  });
  a.host(Deaf, { store });
  const ignored = failureOf(b.object(Deaf, "x", { timeoutMs: 90_000 }).wait());
  await shells.run(1_000);
  b.host(Deaf, { store });
  await shells.run(1_000);
  const beganMs = shells.clock.now().monotonicMs;
  const left = a.drain();
  expect(await shells.until(b.object(Deaf, "x", { timeoutMs: 60_000 }).add())).toBe(1);
  expect(shells.clock.now().monotonicMs - beganMs).toBeLessThan(30_000);
  expect(await shells.until(ignored)).toMatchObject({ outcome: "unknown" });
  await shells.until(left);
  await shells.run(60_000);
  expect(String(late)).toContain("after the call had ended");
  expect(await shells.until(b.object(Deaf, "x").add())).toBe(2);
});

test("a hundred hanging calls in different shards delay close() no longer than one does", async () => {
  const { nodes, shells, store } = await startCluster("many hang", "a", "b");
  const [a, b] = nodes;
  const Hung = defineObject("hung", { state: () => 0, calls: { wait: never, go: () => true } });
  const leaving = a.host(Hung, { store });
  const keys = Array.from({ length: 100 }, (_, index) => `key ${index}`);
  const hung = keys.map((key) => failureOf(b.object(Hung, key, { timeoutMs: 90_000 }).wait()));
  await shells.run(1_000);
  const host = b.host(Hung, { store });
  await shells.run(1_000);
  const beganMs = shells.clock.now().monotonicMs;
  await shells.until(leaving.close());
  expect(shells.clock.now().monotonicMs - beganMs).toBeLessThan(20_000);
  await shells.until(Promise.all(hung));
  for (const key of keys) expect(await shells.until(b.object(Hung, key).go())).toBe(true);
  await shells.until(host.close());
});

test("objects whose start hangs do not block other objects from starting", async () => {
  const { nodes, shells, store } = await startCluster("starts hang", "a");
  const [a] = nodes;
  const Hung = defineObject("hung", {
    state: () => 0,
    calls: { go: () => true },
    onStart: (self) => (String(self.key).startsWith("bad") ? never() : undefined),
  });
  a.host(Hung, { store });
  const bad = Array.from({ length: 300 }, (_, index) => failureOf(a.object(Hung, `bad ${index}`).go()));
  await shells.run(100);
  expect(await shells.until(a.object(Hung, "good").go())).toBe(true);
  await shells.until(Promise.all(bad));
});

test("calls that wait for an object to start are limited in number, and dropped when cancelled", async () => {
  const { shells, store } = await startCluster("start line");
  const a = await shells.start("a", { limits: { mailbox: 5 } });
  const ran: string[] = [];
  const Slow = defineObject("slow", {
    state: () => 0,
    calls: { go: (_self, by: string) => void ran.push(by) },
  });
  a.host(Slow, { store });
  store.stall();
  const go = (by: string, timeoutMs: number) => failureOf(a.object(Slow, "x", { timeoutMs }).go(by));
  const calls: Promise<unknown>[] = [];
  for (let call = 0; call < 8; call += 1) {
    calls.push(go("first", 1_000));
    await shells.run(1);
  }
  const first = await shells.until(Promise.all(calls));
  expect(first.map((error) => (error as { code?: string }).code).toSorted()).toEqual([
    ...new Array(5).fill("CALL_FAILED"),
    ...new Array(3).fill("LIMIT_EXCEEDED"),
  ]);
  const second = Promise.all(Array.from({ length: 5 }, () => go("second", 60_000)));
  await shells.run(100);
  store.heal();
  await shells.until(second);
  expect(ran).toEqual(new Array(5).fill("second"));
});

test("a moved in-memory object keeps its state through a failed start and another move", async () => {
  const { nodes, shells } = await startCluster("handed on", "a", "b", "c");
  const [a, b, c] = nodes;
  let start = (): unknown => undefined;
  const Log = defineObject("log", {
    state: () => [] as string[],
    calls: {
      add: (self, line: string) => {
        self.state.push(line);
        return self.state;
      },
    },
    onStart: async () => void (await start()),
  });
  a.host(Log);
  await shells.until(c.object(Log, "x").add("one"));
  b.host(Log);
  await shells.run(1_000);
  await shells.until(a.drain());
  start = () => {
    throw new Error("no disk");
  };
  expect(await shells.until(failureOf(c.object(Log, "x").add("two")))).toMatchObject({ outcome: "none" });
  await shells.run(1_000);
  start = () => pause(shells.clock, 3_000);
  const third = c.object(Log, "x", { timeoutMs: 30_000 }).add("three");
  await shells.run(1_000);
  c.host(Log);
  await shells.run(100);
  await shells.until(b.drain());
  expect(await shells.until(third)).toEqual(["one", "three"]);
});

test("an object that ends itself while starting is started again", async () => {
  const { nodes, shells, store } = await startCluster("ends at start", "a");
  const [a] = nodes;
  const Cache = defineObject("cache", {
    state: () => ({ goodUntilMs: 0, hits: 0 }),
    calls: {
      hit: (self) => {
        self.state.goodUntilMs ||= self.nowMs + 10_000;
        self.state.hits += 1;
        return self.state.hits;
      },
    },
    idleMs: 1_000,
    onStart: (self) => {
      const { goodUntilMs } = self.state;
      if (goodUntilMs !== 0 && goodUntilMs < self.nowMs) self.end({ forget: true });
    },
    onStop: () => pause(shells.clock, 300),
  });
  a.host(Cache, { store });
  const cache = a.object(Cache, "x");
  expect(await shells.until(cache.hit())).toBe(1);
  expect(await shells.until(cache.hit())).toBe(2);
  await shells.run(20_000);
  expect(await shells.until(cache.hit())).toBe(1);
});

test("a call whose object cannot be loaded fails with the store's error, and reports that it never ran", async () => {
  const { nodes, shells, store } = await startCluster("store away", "a", "b");
  const [a, b] = nodes;
  const Counter = defineObject("counter", {
    state: () => 0,
    calls: {
      add(self) {
        self.state += 1;
        return self.state;
      },
    },
  });
  a.host(Counter, { store });
  store.refuse();
  for (const node of [a, b]) {
    const failure = await shells.until(failureOf(node.object(Counter, "x").add()));
    expect(failure).toMatchObject({
      code: "CALL_FAILED",
      outcome: "none",
      cause: { message: "The simulated store refuses." },
    });
  }
  const [type] = await shells.until(objectTypesOf(b));
  expect(type?.hosts[0]?.failing).toMatchObject([{ key: "x", reason: "The simulated store refuses." }]);
  // A call with a longer timeout waits for the store to recover, and no backoff delays the next call.
  const patient = b.object(Counter, "x", { timeoutMs: 60_000 }).add();
  await shells.run(10_000);
  store.heal();
  expect(await shells.until(patient)).toBe(1);
  store.stall();
  expect(await shells.until(failureOf(b.object(Counter, "y").add()))).toMatchObject({
    outcome: "none",
    cause: { message: expect.stringContaining("has not started yet") },
  });
  store.heal();
  expect(await shells.until(b.object(Counter, "y").add())).toBe(1);
});

test("a key that no store can hold is rejected at once", async () => {
  const { nodes, shells, store } = await startCluster("long key", "a");
  const [a] = nodes;
  const Counter = defineObject("counter", { state: () => 0, calls: { get: (self) => self.state } });
  a.host(Counter, { store });
  const failure = await shells.until(failureOf(a.object(Counter, "\u0001".repeat(500)).get()));
  expect(failure).toMatchObject({ outcome: "none", cause: { code: "INVALID_ARGUMENT" } });
});

test("a timed-out onStop hook that calls another object leaks no process", async () => {
  const { nodes, shells, store } = await startCluster("late onStop", "a");
  const [a] = nodes;
  const Log = defineObject("log", { state: () => 0, calls: { add: (self) => ++self.state } });
  let added: number | undefined;
  const Slow = defineObject("slow", {
    state: () => 0,
    idleMs: 1_000,
    calls: { touch() {} },
    async onStop(self) {
      await pause(shells.clock, 20_000);
      added = await self.object(Log, "all").add();
    },
  });
  a.host(Log, { store });
  a.host(Slow, { store });
  const { processes } = a.stats();
  await shells.until(a.object(Slow, "x").touch());
  await shells.run(40_000);
  expect([added, a.stats().processes]).toEqual([1, processes]);
});
