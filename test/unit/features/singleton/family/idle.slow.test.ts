import { expect, test } from "vitest";
import { simulate } from "../../../../../src/testing.ts";

/** Returns the bytes that three nodes receive while the planner reads an unchanged list several times. */
async function idleBytes(length: number): Promise<number> {
  let bytes = 0;
  await simulate({
    seeds: 1,
    async workload(sim) {
      const keys = () => Array.from({ length }, (_, index) => `k${index}`);
      const received = () => sim.nodes.reduce((sum, node) => sum + node.stats().frames.bytesReceived, 0);
      const families = sim.nodes.map((node) => node.singletons("feed", () => undefined, { keys }));
      await sim.sleep(5_000);
      expect(families.flatMap(({ localKeys }) => localKeys)).toHaveLength(length);
      const before = received();
      await sim.sleep(65_000);
      bytes = received() - before;
    },
  });
  return bytes;
}

test("an idle family that is not strict sends nothing for each key", async () => {
  // Heartbeats carry counters, which take a few more bytes after more changes.
  expect(await idleBytes(300)).toBeLessThan(1.05 * (await idleBytes(3)));
});
