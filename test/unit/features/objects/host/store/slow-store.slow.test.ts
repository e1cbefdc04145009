import { expect, test } from "vitest";
import { type ClusterNode, defineObject, memoryObjects } from "../../../../../../src/index.ts";
import type { Simulation } from "../../../../../../src/testing/simulation.ts";
import { onNodes } from "../../../../../support/drains.ts";

const Counter = defineObject("counter", {
  state: () => 0,
  calls: { add: (self) => ++self.state, get: (self) => self.state },
});

const resultOf = (call: Promise<unknown>): Promise<unknown> => call.catch(({ code, limit }) => limit ?? code);

/** Gives the store about 10 s of saves to do. The objects "a" to "e" are running, idle, and have the state 1. */
async function saturate(node: ClusterNode, sim: Simulation) {
  const inner = memoryObjects();
  let [saveMs, freeAtMs] = [0, 0];
  node.host(Counter, {
    store: {
      claim: (...given) => inner.claim(...given),
      due: (...given) => inner.due(...given),
      async save(...given) {
        freeAtMs = Math.max(freeAtMs, sim.nowMs) + saveMs;
        await sim.sleep(freeAtMs - sim.nowMs);
        return inner.save(...given);
      },
    },
  });
  const counter = (key: string, timeoutMs = 1_000, signal?: AbortSignal) =>
    node.object(Counter, key, { timeoutMs, signal });
  const keys = Array.from({ length: 250 }, (_, key) => `${key}`);
  await Promise.all([..."abcde", ...keys].map((key) => counter(key).add()));
  saveMs = 40;
  for (const key of keys) void resultOf(counter(key, 60_000).add());
  await sim.sleep(2_000);
  const speedUp = (): void => {
    saveMs = 0;
  };
  return { counter, speedUp };
}

test("a node that refuses calls because its store is slow accepts them again after a quiet period", () =>
  onNodes(1, async ([node], sim) => {
    const { counter } = await saturate(node, sim);
    const results = [await resultOf(counter("a").add())];
    for (const afterMs of [60, 999, 999, 1_000])
      results.push(await sim.sleep(afterMs).then(() => resultOf(counter("a").add())));
    expect(results).toEqual(["TIMEOUT", "timeoutMs", "timeoutMs", "timeoutMs", "TIMEOUT"]);
  }));

test("a call delayed by a slow store leaves the object's queue when its caller gives up", () =>
  onNodes(1, async ([node], sim) => {
    const { counter } = await saturate(node, sim);
    const caller = new AbortController();
    void resultOf(counter("a", 1_000, caller.signal).add());
    const behind = counter("a").get();
    await sim.sleep(100);
    caller.abort();
    const abortedAtMs = sim.nowMs;
    expect(await behind).toBe(1);
    expect(sim.nowMs - abortedAtMs).toBeLessThanOrEqual(60);
    // A call that was given up is no evidence of overload, so the next one is not refused.
    expect(await resultOf(counter("b").add())).toBe("TIMEOUT");
  }));

test("admission control delays only the methods that have changed an object's state", () =>
  onNodes(1, async ([node], sim) => {
    const { counter } = await saturate(node, sim);
    const results: unknown[] = [];
    for (const method of ["get", "get", "add"] as const) results.push(await resultOf(counter("a")[method]()));
    expect(results).toEqual([1, 1, "TIMEOUT"]);
    // The delayed call never ran.
    expect(await counter("a", 60_000).get()).toBe(1);
  }));

test("admission control assumes that any call to a never-saved object will need a save", () =>
  onNodes(1, async ([node], sim) => {
    const { counter } = await saturate(node, sim);
    await resultOf(counter("a").add());
    await sim.sleep(60);
    expect([await resultOf(counter("b").get()), await resultOf(counter("new").get())]).toEqual([
      1,
      "timeoutMs",
    ]);
  }));

test("a slow store causes object calls to be refused only after one call has timed out", () =>
  onNodes(1, async ([node], sim) => {
    const { counter } = await saturate(node, sim);
    const first = resultOf(counter("a").add());
    await sim.sleep(999);
    const second = resultOf(counter("a").add());
    const beganMs = sim.nowMs;
    expect(await Promise.all([first, second])).toEqual(["TIMEOUT", "timeoutMs"]);
    // The second call was queued, and was refused with the next review.
    expect(sim.nowMs - beganMs).toBeGreaterThanOrEqual(1);
    expect([await resultOf(counter("a").add()), await counter("a").get()]).toEqual(["timeoutMs", 1]);
  }));

test("a call delayed by a slow store runs once the store is fast enough again", () =>
  onNodes(1, async ([node], sim) => {
    const { counter, speedUp } = await saturate(node, sim);
    const added = counter("a", 3_000).add();
    // This call needs no save, so only the delayed call ahead of it keeps it waiting.
    const behind = counter("a", 3_000).get();
    await sim.sleep(100);
    expect(node.stats().objects.byType["counter"]?.mailboxBytes).toBeGreaterThan(0);
    speedUp();
    expect(await Promise.all([added, behind])).toEqual([2, 2]);
  }));
