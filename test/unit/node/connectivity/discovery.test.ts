import { expect, test } from "vitest";
import { Shells } from "../../../support/clusters/shells.ts";

test("a starting node waits to receive the name registry even if its only peer stalls", async () => {
  const shells = new Shells("stalled peer");
  const first = await shells.start("first");
  await shells.until(first.names.register("billing", first.spawn()));
  shells.network.pause("first");
  const starting = shells.begin("second");
  await shells.run(2_500);
  shells.network.resume("first");
  expect((await shells.until(starting)).names.whereis("billing")).toBeDefined();
});

test("a bus client that never replies does not make a node's start time out", async () => {
  const shells = new Shells("hung peer");
  await shells.start("first");
  shells.network.partition([["first"]], { blackHole: true });
  const second = await shells.start("second", { limits: { startMs: 2_000 } });
  expect(second.nodes()).toHaveLength(1);
});

test("a starting node waits only one failure timeout for an unreachable node with the same name", async () => {
  const shells = new Shells("half-open");
  await shells.start("web");
  shells.network.partition([["web"]], { blackHole: true });
  const beganMs = shells.clock.now().monotonicMs;
  await shells.start("web", { bus: shells.network.bus("successor") });
  expect(Math.round((shells.clock.now().monotonicMs - beganMs) / 100)).toBe(83);
});

/** Two nodes, one of which holds a name and is silent, though still connected. */
async function withSilentHolder() {
  const shells = new Shells("silent holder");
  const [, holder] = await shells.startAll("healthy", "holder");
  await shells.until(holder.names.register("billing", holder.spawn()));
  shells.network.partition([["holder"]], { blackHole: true });
  return shells;
}

test("a starting node waits for the registered names of a peer suspected of failure", async () => {
  const shells = await withSilentHolder();
  const found = shells.begin("late").then((node) => node.names.whereis("billing"));
  await shells.run(6_000);
  shells.network.heal();
  expect(await shells.until(found)).toBeDefined();
});

test.each([
  ["only until that peer is declared down", 60_000, 8],
  ["for at most half of the startup timeout", 7_000, 4],
])("a starting node waits for a hung peer %s", async (_, startMs, seconds) => {
  const shells = await withSilentHolder();
  const beganMs = shells.clock.now().monotonicMs;
  await shells.start("late", { limits: { startMs } });
  expect(Math.round((shells.clock.now().monotonicMs - beganMs) / 1_000)).toBe(seconds);
});
