import { expect, test } from "vitest";
import { simulate } from "../../../../src/testing.ts";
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

/** A running node, and a slow link to a second bus server on which the test starts another node. */
async function withDistantServer(seed: string) {
  const shells = new Shells(seed);
  shells.network.linkServers("near", "far", { delayMs: 150 });
  const begin = (name: string, serverId: string) =>
    shells.begin(name, { bus: shells.network.bus(name, { serverId }), limits: { startMs: 20_000 } });
  await shells.until(begin("stays", "near"));
  return { begin, shells };
}

test.each(["stops", "is killed"])(
  "a node's start is not delayed by a peer that leaves during it (the peer %s)",
  { tags: "slow" },
  async (how) => {
    for (let afterMs = 100; afterMs <= 600; afterMs += 50) {
      const { begin, shells } = await withDistantServer(`${how} ${afterMs}`);
      // This node is not the starting node's successor in the probe ring.
      const leaver = await shells.until(begin("vanishes", "near"));
      const beganMs = shells.clock.now().monotonicMs;
      const started = begin("late", "far");
      await shells.run(afterMs);
      if (how === "stops") void leaver.stop();
      else shells.network.kill("vanishes");
      await shells.until(started);
      expect(shells.clock.now().monotonicMs - beganMs, `after ${afterMs} ms`).toBeLessThan(3_000);
    }
  },
);

test.each([550, 600, 650])(
  "a crash-looping node, killed %i ms after each launch, does not block another node's start",
  { tags: "slow" },
  async (lifeMs) => {
    await simulate({
      seed: "1",
      delayMs: [100, 150],
      async workload(sim) {
        let isLooping = true;
        const loop = async () => {
          for (; isLooping; await sim.sleep(100)) {
            sim.start("faulty").catch(() => {});
            await sim.sleep(lifeMs);
            sim.kill("faulty");
          }
        };
        const looping = loop();
        await sim.sleep(3_000);
        const healthy = await sim.start("healthy").finally(() => {
          isLooping = false;
        });
        expect(healthy.nodes().length).toBeGreaterThan(3);
        await looping;
      },
    });
  },
);
