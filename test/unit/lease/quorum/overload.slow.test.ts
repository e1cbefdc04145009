import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";

test.each([1, 3])("an overloaded strict name keeps its rate on %i nodes", async (nodes) => {
  const timeoutMs = 100;
  await simulate({
    seeds: 1,
    nodes,
    async workload(sim) {
      for (const node of sim.nodes) await node.strictNames.lookup("stock");
      const grantsAtInterval = async (intervalMs: number) => {
        const [fromMs, toMs] = [sim.nowMs + 200, sim.nowMs + 600];
        let grants = 0;
        const request = async () => {
          const node = sim.pick(sim.nodes);
          const [owner, begunMs] = [node.spawn(), sim.nowMs];
          try {
            await node.strictNames.register("stock", owner, { wait: true, timeoutMs });
            if (sim.nowMs >= fromMs && sim.nowMs < toMs) grants += 1;
            await sim.sleep(5);
          } catch (error) {
            expect(error).toMatchObject({ code: "TIMEOUT" });
            expect(Math.round(sim.nowMs - begunMs)).toBeGreaterThanOrEqual(timeoutMs);
          }
          owner.exit();
        };
        const requests: Promise<void>[] = [];
        for (; sim.nowMs < toMs; await sim.sleep(intervalMs)) requests.push(request());
        await Promise.all(requests);
        return grants;
      };
      // What the name can grant while each node always has a waiter.
      let usual = 0;
      const takeTurns = async ({ strictNames }: ClusterNode) => {
        for (const toMs = sim.nowMs + 400; sim.nowMs < toMs; usual += 1)
          await strictNames.withLock("stock", () => sim.sleep(5));
      };
      await Promise.all(sim.nodes.map(takeTurns));
      expect(await grantsAtInterval(1)).toBeGreaterThan(0.7 * usual);
    },
  });
});
