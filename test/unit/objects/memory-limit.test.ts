import { describe, expect, test } from "vitest";
import { defineObject, memoryObjects, type ObjectStore } from "../../../src/index.ts";
import { pause } from "../../../src/kernel/clock.ts";
import { Shells } from "../../support/shells.ts";

const LIMIT = 500_000;
const PAGE = "x".repeat(10_000);
/** The memory of one object with a page, as a share of the limit. */
const ONE_OBJECT = 12_000 / LIMIT;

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
  /** Calls 50 new objects per second for 4 s, which is more than slow stops make room for. */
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

describe.each([0, 5, 80])("with a store that loads in %d ms, a stream of new objects", (latencyMs) => {
  test.each([
    ["sleeps", 0, 1],
    ["sleeps, and state() is async", 30, 1],
    ["calls a slow process", 0, 1 + 1 / 24],
  ])("keeps the limit while onStop %s", async (how, stateMs, bound) => {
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

  test("borrows at most a twelfth of the limit while another type stops slowly", async () => {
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

test("a burst whose state() calls another object leaves room for that object", async () => {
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

test("starts that fail give their reserved memory back", async () => {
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
