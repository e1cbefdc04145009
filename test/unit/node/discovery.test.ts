import { expect, test } from "vitest";
import { Shells } from "../../support/shells.ts";

test("a node waits for its only peer, which is stalled, and knows its names", async () => {
  const shells = new Shells("stalled peer");
  const first = await shells.start("first");
  await shells.until(first.names.register("billing", first.spawn()));
  shells.network.pause("first");
  const starting = shells.begin("second");
  await shells.run(2_500);
  shells.network.resume("first");
  expect((await shells.until(starting)).names.whereis("billing")).toBeDefined();
});

test("waiting for a subscriber that never replies does not make the start time out", async () => {
  const shells = new Shells("hung peer");
  await shells.start("first");
  shells.network.partition([["first"]], { blackHole: true });
  const second = await shells.start("second", { limits: { startMs: 2_000 } });
  expect(second.nodes()).toHaveLength(1);
});

test("a node that replaces an unreachable node of its name does not wait for it twice", async () => {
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

test("a node waits for a peer that others suspect, and knows its names", async () => {
  const shells = await withSilentHolder();
  const found = shells.begin("late").then((node) => node.names.whereis("billing"));
  await shells.run(6_000);
  shells.network.heal();
  expect(await shells.until(found)).toBeDefined();
});

test.each([
  ["until it is down", 60_000, 8],
  ["for half of startMs", 7_000, 4],
])("a node waits for a hanging peer %s", async (_, startMs, seconds) => {
  const shells = await withSilentHolder();
  const beganMs = shells.clock.now().monotonicMs;
  await shells.start("late", { limits: { startMs } });
  expect(Math.round((shells.clock.now().monotonicMs - beganMs) / 1_000)).toBe(seconds);
});
