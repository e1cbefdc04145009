import { expect, test, vi } from "vitest";
import { findCycle } from "../../../../src/features/objects/deadlock-detector.ts";
import { defineObject, objectNamed } from "../../../../src/features/objects/define.ts";
import type { ObjectType, Self } from "../../../../src/features/objects/types.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { failureOf, startCluster } from "./cluster.ts";

type Calls = {
  visit(self: Self<number>, afterMs: number, keys: readonly string[], thenMs?: number): unknown;
};
const Named = objectNamed<ObjectType<number, Calls, Record<never, never>>>("room");

/** Sets up room objects. A visit() call waits `afterMs`, calls the given rooms one by one, then waits `thenMs`. */
async function setUp(seed: string, together?: () => string) {
  const { nodes, shells } = await startCluster(seed, "a", "b");
  const visits: unknown[] = [];
  const Room = defineObject<number, Calls, Record<never, never>>("room", {
    state: () => 0,
    together,
    calls: {
      async visit(self, afterMs, keys, thenMs = 0) {
        visits.push(self.key);
        await pause(shells.clock, afterMs);
        for (const key of keys) await self.object(Named, key).visit(0, []);
        await pause(shells.clock, thenMs);
      },
    },
  });
  for (const node of nodes) node.host(Room);
  await shells.run(1_000);
  const visit = (key: string, afterMs: number, keys: readonly string[], thenMs?: number) =>
    failureOf(nodes[0].object(Room, key, { timeoutMs: 20_000 }).visit(afterMs, keys, thenMs));
  const failuresOf = async (...calls: Promise<unknown>[]) =>
    (await shells.until(Promise.all(calls))).flatMap((end) => (end instanceof Error ? [end.cause] : []));
  return { failuresOf, nodes, shells, visit, visits };
}

test.each([
  [2, undefined],
  [3, () => "all"],
  [16, undefined],
])("in a deadlock of %i calls, one call is rejected and never runs", async (size, together) => {
  const { failuresOf, nodes, visit, visits } = await setUp("ring", together);
  const ring = Array.from({ length: size }, (_, index) => visit(`${index}`, 100, [`${(index + 1) % size}`]));
  expect(await failuresOf(...ring)).toMatchObject([{ code: "CALL_CIRCLE" }]);
  expect(visits).toHaveLength(2 * size - 1);
  const counted = nodes.map((node) => node.stats().objects.byType["room"]?.methods["visit"]?.failures);
  expect(counted.reduce((sum, failures) => sum + (failures?.["CALL_CIRCLE"] ?? 0), 0)).toBeGreaterThan(0);
});

test.each([
  ["x", "y"],
  ["y", "x"],
])("a deadlock is detected even if object %s completes the cycle much later", async (late, early) => {
  const { failuresOf, visit } = await setUp("late");
  const failures = await failuresOf(visit(late, 2_000, [early]), visit(early, 100, [late]));
  expect(failures).toMatchObject([{ code: "CALL_CIRCLE" }]);
});

test("a call that has returned does not count toward a deadlock", async () => {
  const { failuresOf, visit } = await setUp("returned");
  // The call from x to y has already returned, so x is only slow, not deadlocked, when y calls it.
  const first = visit("x", 0, ["y"], 2_000);
  await failuresOf(visit("clock", 100, []));
  expect(await failuresOf(first, visit("y", 0, ["x"]))).toEqual([]);
});

test("a chain of calls waiting on a slow object is not reported as a deadlock", async () => {
  const { failuresOf, visit } = await setUp("chain");
  expect(await failuresOf(visit("z", 2_000, []), visit("y", 100, ["z"]), visit("x", 200, ["y"]))).toEqual([]);
});

test("a call queued behind a deadlock runs once the deadlock is broken", async () => {
  const { failuresOf, visit } = await setUp("bystander");
  const ring = [visit("x", 1_000, ["y"]), visit("y", 1_000, ["x"])];
  expect(await failuresOf(visit("z", 100, ["x"]))).toEqual([]);
  expect(await failuresOf(...ring)).toMatchObject([{ code: "CALL_CIRCLE" }]);
});

test("deadlock probes do not grow with an object's backlog", async () => {
  const probesWith = async (backlog: number) => {
    // `together` runs for each request, and only probes are sent while z is busy.
    let requests = 0;
    const { shells, visit } = await setUp("backlog", () => {
      requests += 1;
      return "all";
    });
    void visit("z", 5_000, []);
    void visit("y", 50, ["z"]);
    for (let index = 0; index < backlog; index += 1) void visit(`${index}`, 100, ["y"]);
    await shells.run(500);
    requests = 0;
    await shells.run(1_000);
    return requests;
  };
  const few = await probesWith(2);
  expect(few).toBeGreaterThan(0);
  expect(await probesWith(20)).toBe(few);
});

test.each([2, 16])("the first check breaks a deadlock of %i calls behind backlogs", async (size) => {
  const { failuresOf, shells, visit, visits } = await setUp("crowded", () => "all");
  const calls = Array.from({ length: size }, (_, index) => [
    visit(`${index}`, 100, [`${(index + 1) % size}`]),
    visit(`bystander ${index}`, 50, [`${index}`]),
  ]);
  // The checks are due after 300 and 550 ms.
  await shells.run(400);
  expect(visits).toHaveLength(4 * size - 1);
  expect(await failuresOf(...calls.flat())).toMatchObject([{ code: "CALL_CIRCLE" }]);
});

test("a deadlock search probes no other call of the object that has its goal", async () => {
  const links = [1, 2].map((call) => ["room", "a", "pid", call] as never);
  const outgoingCalls = new Map(links.map((link) => [link, ["room", "b"] as never]));
  const probe = vi.fn(async () => undefined);
  expect(await findCycle({ outgoingCalls }, links[1] as never, 0, probe)).toEqual([]);
  expect(probe).not.toHaveBeenCalled();
});

test.each([5, 8])("%i objects that all call each other need few deadlock probes", async (size) => {
  const { nodes, shells } = await startCluster("dense", "a", "b");
  const keys = Array.from({ length: size }, (_, index) => `${index}`);
  const maxRequests = 10 * size ** 4;
  const outcomes = new Set<unknown>();
  let requests = 0;
  const Room = defineObject<number, Calls, Record<never, never>>("room", {
    state: () => 0,
    together() {
      requests += 1;
      if (requests > maxRequests) throw new Error("too many probes");
      return "all";
    },
    calls: {
      async visit(self, afterMs, others) {
        await pause(shells.clock, afterMs);
        const calls = others
          .filter((key) => key !== self.key)
          .map((key) => self.object(Named, key).visit(0, []));
        for (const end of await Promise.allSettled(calls))
          outcomes.add(end.status === "rejected" ? end.reason.code : "answered");
      },
    },
  });
  for (const node of nodes) node.host(Room);
  await shells.run(1_000);
  const visit = (key: string, others: string[]) => nodes[0].object(Room, key).visit(100, others);
  await shells.until(Promise.allSettled([visit("bystander", ["0"]), ...keys.map((key) => visit(key, keys))]));
  expect(requests).toBeLessThan(maxRequests);
  expect(outcomes).toEqual(new Set(["CALL_CIRCLE", "answered"]));
});
