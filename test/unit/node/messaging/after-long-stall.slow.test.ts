import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

const CHUNK = new Uint8Array(60_000);

test.each([
  ["on a fast network", { senders: 1, count: 700, isWarm: false }],
  ["with large send windows", { senders: 3, count: 150, isWarm: true }],
])("nodes that were declared down in a stall lose none of a burst, %s", async (_how, plan) => {
  await simulate({
    seeds: 1,
    nodes: plan.senders + 1,
    delayMs: [0.05, 0.1],
    async workload(sim) {
      const [web, workers] = [sim.nodes[0] as ClusterNode, sim.nodes.slice(1)];
      let handled = 0;
      const { pid } = web.spawn(() => {
        handled += 1;
      });
      const burst = (): void => {
        for (const worker of workers)
          for (let sent = 0; sent < plan.count; sent += 1) worker.send(pid, CHUNK);
      };
      if (plan.isWarm) burst();
      await sim.sleep(500);
      handled = 0;
      for (const worker of workers) sim.pause(worker);
      await sim.sleep(12_000);
      expect(web.nodes()).toHaveLength(1);
      for (const worker of workers) sim.resume(worker);
      burst();
      await sim.sleep(5_000);
      expect(handled).toBe(plan.senders * plan.count);
    },
  });
});
