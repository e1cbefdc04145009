import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { RESERVATION_MS } from "../../../../src/lease/limits.ts";
import { MemoryLeases } from "../../../../src/testing/memory-lease-store.ts";
import { simulate } from "../../../../src/testing.ts";
import { Shells } from "../../../support/clusters/shells.ts";

test("a drain passes each strict name to its first waiter", async () => {
  await simulate({
    seeds: 5,
    async workload(sim) {
      const [a, b, c] = sim.nodes as readonly [ClusterNode, ClusterNode, ClusterNode];
      const names = Array.from({ length: 20 }, (_, index) => `x${index}`);
      const registerAll = (node: ClusterNode) =>
        Promise.allSettled(
          names.map((name) => node.strictNames.register(name, node.spawn(), { wait: true })),
        );
      await registerAll(a);
      void registerAll(b);
      await sim.sleep(1_000);
      void registerAll(c);
      await sim.sleep(600);
      await a.drain();
      await sim.sleep(RESERVATION_MS);
      expect(b.stats().leases.held).toBe(names.length);
    },
  });
});

test("a stopping node notifies the waiter of a release that is under way", async () => {
  const shells = new Shells("queue order");
  const { clock } = shells;
  // The lease servers are farther away than the other node.
  const leases = new MemoryLeases({ clock, random: new SeededRandom("1"), delayMs: { min: 20, max: 20 } });
  const [a, b] = [await shells.start("a", { leases }), await shells.start("b", { leases })];
  const holder = a.spawn();
  await shells.until(a.strictNames.register("x", holder));
  const waiting = b.strictNames.register("x", b.spawn(), { wait: true });
  await shells.until(pause(clock, 100));
  const releasedAtMs = clock.now().monotonicMs;
  holder.exit();
  await shells.until(Promise.all([a.stop(), waiting]));
  expect(clock.now().monotonicMs - releasedAtMs).toBeLessThan(RESERVATION_MS);
});
