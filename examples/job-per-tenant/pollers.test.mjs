import assert from "node:assert/strict";
import { test } from "node:test";
import { simulate } from "rollcall/testing";
import { startPollers } from "./pollers.mjs";

const tenants = ["ant", "bee", "cat"];

test("every tenant is still polled after a crash", async () => {
  await simulate({
    seeds: 3,
    nodes: 3,
    setup(node) {
      startPollers(node, { listTenants: () => tenants, poll: async () => {} });
    },
    async workload(sim) {
      const [victim, survivor] = sim.nodes;
      await sim.sleep(5000);
      sim.kill(victim);
      await sim.sleep(15_000);
      for (const tenant of tenants)
        assert.ok((await survivor.call({ name: `poller:${tenant}` }, "polls")) > 0);
    },
  });
});
