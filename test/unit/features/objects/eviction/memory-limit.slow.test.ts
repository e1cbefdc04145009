import { describe, expect, test } from "vitest";
import { defineObject, memoryObjects, type ObjectStore } from "../../../../../src/index.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

const LIMIT = 500_000;
const PAGE = "x".repeat(10_000);
/** Memory of one object whose state holds PAGE, as a fraction of the limit. */
const ONE_OBJECT = 12_000 / LIMIT;

const upTo = (length: number): string[] => Array.from({ length }, (_, index) => `${index}`);

async function start(latencyMs: number) {
  const shells = new Shells("memory limit");
  const node = await shells.start("a", { limits: { objectBytes: LIMIT } });
  const sleep = (ms: number) => pause(shells.clock, ms);
  const inner = memoryObjects();
  const store: ObjectStore = {
    async claim(...given) {
      if (latencyMs > 0) await sleep(latencyMs);
      return inner.claim(...given);
    },
    save: (...given) => inner.save(...given),
    due: (...given) => inner.due(...given),
  };
  const seen = { peak: 0, answers: 0 };
  const measure = (): void => {
    seen.peak = Math.max(seen.peak, node.stats().objects.bytes / LIMIT);
  };
  /** Calls 50 new objects per second for 4 s, which is faster than slow onStop hooks can free memory. */
  const stream = async (call: (key: string, elapsedMs: number) => Promise<unknown>): Promise<void> => {
    const calls: Promise<unknown>[] = [];
    for (let index = 0; index < 200; index += 1) {
      calls.push(call(`${index}`, index * 20).then(() => (seen.answers += 1), measure));
      await shells.run(20);
    }
    await shells.until(Promise.all(calls));
  };
  return { measure, node, seen, shells, sleep, store, stream };
}

describe.each([0, 5, 80])("with %d ms store latency", (latencyMs) => {
  test.each([
    ["sleeps", 0, 1],
    ["sleeps, and state() is async", 30, 1],
    ["calls a slow process", 0, 1 + 1 / 24],
  ])("the memory limit holds while objects keep starting and onStop %s", async (how, stateMs, bound) => {
    const { measure, node, seen, sleep, store, stream } = await start(latencyMs);
    const audit = node.spawn(() => sleep(2_000), { concurrency: 1_000 });
    const Session = defineObject("session", {
      state: () => (stateMs > 0 ? sleep(stateMs).then(() => PAGE) : PAGE),
      calls: { look: measure },
      onStop: () => (how.startsWith("sleeps") ? sleep(2_000) : node.call(audit.pid, "flush")),
    });
    node.host(Session, { store });
    await stream((key) => node.object(Session, key).look());
    expect(seen.peak).toBeGreaterThan(0.95);
    expect(seen.peak).toBeLessThan(bound + 2 * ONE_OBJECT);
    expect(seen.answers).toBeGreaterThan(90);
  });

  test("a node exceeds its memory limit only slightly when one object type stops slowly", async () => {
    const { measure, node, seen, sleep, store, stream } = await start(latencyMs);
    const definition = { state: () => PAGE, calls: { look: measure } };
    const Slow = defineObject("slow", { ...definition, onStop: () => sleep(3_000) });
    const Quick = defineObject("quick", definition);
    for (const type of [Slow, Quick]) node.host(type, { store });
    await stream((key, elapsedMs) => node.object(elapsedMs < 750 ? Slow : Quick, key).look());
    expect(seen.peak).toBeLessThan(1 + 1 / 12 + 2 * ONE_OBJECT);
    expect(seen.answers).toBeGreaterThan(90);
  });
});

test("objects that start in a burst can still call another object while initializing", async () => {
  const { node, shells, sleep, store } = await start(1);
  const Template = defineObject("template", { state: () => 0, calls: { page: () => PAGE } });
  const Doc = defineObject("doc", {
    state: (key) => (key === "first" ? PAGE : sleep(100).then(() => node.object(Template, "blank").page())),
    calls: { look: () => 1 },
  });
  node.host(Template, { store: { ...store } });
  node.host(Doc, { store });
  await shells.until(node.object(Doc, "first").look());
  const calls = Array.from({ length: 150 }, (_, index) => node.object(Doc, `${index}`).look());
  expect(await shells.until(Promise.all(calls))).toHaveLength(150);
});

test.each([
  ["at once", 0],
  ["after a long pause", 600],
])("the memory limit holds when many initializing objects call another object %s", async (_when, pauseMs) => {
  const { measure, node, seen, shells, sleep, store } = await start(0);
  const Config = defineObject("config", { state: () => 0, calls: { get: () => 1 } });
  const Doc = defineObject("doc", {
    async state(key) {
      await sleep(pauseMs);
      await node.object(Config, key).get();
      return PAGE;
    },
    onStart: measure,
    calls: { look: () => sleep(50) },
  });
  for (const type of [Config, Doc]) node.host(type, { store });
  await shells.until(Promise.all(upTo(120).map((key) => node.object(Doc, key).look())));
  expect(seen.peak).toBeGreaterThan(0.8);
  expect(seen.peak).toBeLessThan(1 + 1 / 12 + 2 * ONE_OBJECT);
});

test.each([
  ["once if the objects fit in memory", 30, 1],
  ["at most twice if the objects do not fit in memory", 120, 2],
])("in a burst of starts, each async state() runs %s", async (_how, count, mostRuns) => {
  const { node, shells, sleep, store } = await start(0);
  const runs = new Map<unknown, number>();
  const Doc = defineObject("doc", {
    async state(key) {
      const run = (runs.get(key) ?? 0) + 1;
      runs.set(key, run);
      await sleep(300);
      return PAGE.repeat(run);
    },
    calls: { look: () => sleep(50) },
  });
  node.host(Doc, { store });
  await shells.until(Promise.all(upTo(count).map((key) => node.object(Doc, key).look())));
  expect(Math.max(...runs.values())).toBe(mostRuns);
});

test("a hanging state initializer releases its reserved memory once no caller is waiting", async () => {
  const { node, shells, sleep, store } = await start(0);
  const Doc = defineObject("doc", {
    state: (key) => (`${key}`.startsWith("hung") ? sleep(8_000).then(() => PAGE) : PAGE),
    calls: { look: () => sleep(100) },
  });
  node.host(Doc, { store });
  await shells.until(node.object(Doc, "first").look());
  const lookAt = (prefix: string, count: number) =>
    upTo(count).map((key) => node.object(Doc, `${prefix} ${key}`, { timeoutMs: 500 }).look());
  await shells.until(Promise.allSettled(lookAt("hung", 60)));
  expect(await shells.until(Promise.all(lookAt("quick", 25)))).toHaveLength(25);
  await shells.run(8_000);
});

test("an object whose initializer hangs releases its reserved memory even if callers keep retrying", async () => {
  const { node, shells, sleep, store } = await start(0);
  const Doc = defineObject("doc", {
    state: (key) => (`${key}`.startsWith("hung") ? sleep(8_000).then(() => PAGE) : PAGE),
    calls: { look: () => sleep(100) },
  });
  node.host(Doc, { store });
  await shells.until(node.object(Doc, "first").look());
  const lookAt = (prefix: string, count: number) =>
    upTo(count).map((key) => node.object(Doc, `${prefix} ${key}`, { timeoutMs: 500 }).look());
  // The calls overlap, so each hanging object always has a waiting caller.
  const retrying = Promise.all(
    upTo(20).map((round) => sleep(Number(round) * 200).then(() => Promise.allSettled(lookAt("hung", 60)))),
  );
  await shells.run(3_000);
  expect(await shells.until(Promise.all(lookAt("quick", 10)))).toHaveLength(10);
  await shells.until(retrying);
  await shells.run(8_000);
});

test("slow calls from stop hooks succeed while memory use stays under twice the limit", async () => {
  const { measure, node, seen, shells, sleep, store } = await start(0);
  const Archive = defineObject("archive", {
    state: () => PAGE,
    onStart: measure,
    calls: { add: () => sleep(3_000) },
  });
  const results: string[] = [];
  const Session = defineObject("session", {
    state: () => PAGE,
    calls: { end: (self) => self.end(), look: () => 1 },
    async onStop(self) {
      const added = self.object(Archive, self.key).add();
      results.push(await added.then(() => "answered", String));
    },
  });
  for (const type of [Archive, Session]) node.host(type, { store });
  const sessions = upTo(36).map((key) => node.object(Session, key));
  await shells.until(Promise.all(sessions.map((session) => session.look())));
  await shells.until(Promise.all(sessions.map((session) => session.end())));
  await shells.run(6_000);
  expect(results).toEqual(sessions.map(() => "answered"));
  expect(seen.peak).toBeGreaterThan(1.5);
  expect(seen.peak).toBeLessThan(2);
});

test.each([
  ["all at once", 0],
  ["every 10 ms", 10],
])("a call that onStop delegates to a timer succeeds while new objects start %s", async (_, everyMs) => {
  const { measure, node, seen, shells, sleep, store } = await start(0);
  const jobs: (() => void)[] = [];
  const results = new Set<string>();
  const define = (name: string) =>
    defineObject(name, {
      state: () => PAGE,
      calls: { look: measure },
      async onStop({ key }): Promise<void> {
        if (`${key}`.startsWith("archive")) return;
        const flush = () => node.object(Other, `archive ${key}`).look();
        const flushed = new Promise((resolve) => jobs.push(() => resolve(flush())));
        results.add(await flushed.then(() => "answered", String));
      },
    });
  const [Session, Other] = [define("session"), define("other")];
  for (const hosted of [Session, Other]) node.host(hosted, { store });
  // The timer is created before the onStop hooks run, so it does not inherit their async context.
  const timer = (async () => {
    for (let tick = 0; tick < 250; tick += 1) {
      await sleep(20);
      for (const job of jobs.splice(0)) job();
    }
  })();
  const calls: Promise<unknown>[] = [];
  for (const key of upTo(120)) {
    calls.push(node.object(Session, key).look());
    if (everyMs > 0) await shells.run(everyMs);
  }
  await shells.until(Promise.all([...calls, timer]));
  expect(results).toEqual(new Set(["answered"]));
  expect(seen.peak).toBeLessThan(1 + 1 / 12 + 2 * ONE_OBJECT);
});

test("a failed object start releases its reserved memory", async () => {
  const { node, shells, store } = await start(1);
  const Doc = defineObject("doc", {
    state(key) {
      if (`${key}`.startsWith("bad")) throw new Error("no such document");
      return PAGE;
    },
    calls: { look: () => 1 },
  });
  node.host(Doc, { store });
  await shells.until(node.object(Doc, "first").look());
  const calls = Array.from({ length: 150 }, (_, index) => node.object(Doc, `bad ${index}`).look());
  await shells.until(Promise.allSettled(calls));
  expect(await shells.until(node.object(Doc, "second").look())).toBe(1);
  expect(node.stats().objects.evictions).toBe(0);
});
