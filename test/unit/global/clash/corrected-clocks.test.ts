import { expect, test } from "vitest";
import { type ClusterNode, keepNewest } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

const HOUR_MS = 3_600_000;

test.each([
  ["the first holder's clock was ahead and is corrected", { nodes: [0], steps: [HOUR_MS, -HOUR_MS] }],
  ["two clocks were ahead and are corrected", { nodes: [0, 2], steps: [HOUR_MS, -HOUR_MS] }],
  ["all clocks were ahead and are corrected", { nodes: [0, 1, 2], steps: [HOUR_MS, -HOUR_MS] }],
  ["the second holder's clock is set back by mistake", { nodes: [1], steps: [-HOUR_MS] }],
])("keepNewest keeps the newer holder in a clash after %s", async (_what, { nodes, steps }) => {
  await simulate({
    seeds: 2,
    async workload(sim) {
      const [a, b, c] = sim.nodes as [ClusterNode, ClusterNode, ClusterNode];
      for (const byMs of steps) {
        for (const node of sim.nodes.filter((_node, index) => nodes.includes(index))) sim.skew(node, byMs);
        await sim.sleep(3_000);
      }
      await a.names.register(
        "device",
        a.spawn(() => "older"),
        { resolve: keepNewest },
      );
      await sim.sleep(3_000);
      sim.disconnect(a);
      await sim.sleep(3_000);
      await b.names.register(
        "device",
        b.spawn(() => "newer"),
        { resolve: keepNewest },
      );
      sim.reconnect(a);
      await sim.sleep(5_000);
      expect(await c.call({ name: "device" }, "which?")).toBe("newer");
    },
  });
});
