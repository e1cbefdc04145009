import { expect, test } from "vitest";
import { simulate } from "../../../../src/testing.ts";
import { Shells } from "../../../support/clusters/shells.ts";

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
