import { expect, test, vi } from "vitest";
import { type ClusterNode, defineObject } from "../../../../../../src/index.ts";
import { simulate } from "../../../../../../src/testing.ts";

const HOUR_MS = 3_600_000;

const Customer = defineObject("customer", {
  state: () => "",
  calls: {
    rename: (self, name: string) => (self.state = name),
    remove: (self) => self.end({ forget: true }),
  },
});

test.each([
  ["on its first host", false],
  ["after a deploy", true],
])("a deleted object's answers leave the store within an hour of their day %s", async (_, deploys) => {
  await simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const store = sim.objects;
      const [first] = sim.nodes as [ClusterNode];
      const remnants = async () => (await store.dueShards?.("customer", Number.MAX_SAFE_INTEGER))?.length;
      first.host(Customer, { store });
      await first.object(Customer, "7", { id: "rename" }).rename("Bo");
      await first.object(Customer, "7").remove();
      await sim.sleep(23.9 * HOUR_MS);
      if (deploys) {
        (await sim.start("next")).host(Customer, { store });
        await first.drain();
      }
      expect(await remnants()).toBe(1);
      await sim.sleep(1.2 * HOUR_MS);
      expect(await remnants()).toBe(0);
    },
  });
});

test("a type without onAlarm is searched hourly, until a hot reload adds one", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const store = sim.objects;
      const [node] = sim.nodes as [ClusterNode];
      const searches = vi.spyOn(store, "dueShards");
      node.host(Customer, { store });
      await sim.sleep(120_000);
      expect(searches).toHaveBeenCalledTimes(1);
      node.host(defineObject("customer", { ...Customer.definition, onAlarm() {} }), { store, replace: true });
      await sim.sleep(100_000);
      expect(searches).toHaveBeenCalledTimes(5);
    },
  }));

test("a failed search for remnants is repeated and reported only an hour later", async () => {
  const warn = vi.fn();
  await simulate({
    seeds: 1,
    nodes: 1,
    options: { logger: { debug() {}, info() {}, warn, error() {} } },
    async workload(sim) {
      const store = sim.objects;
      const [node] = sim.nodes as [ClusterNode];
      node.host(Customer, { store });
      await node.object(Customer, "7", { id: "remove" }).remove();
      vi.spyOn(store, "dueShards").mockResolvedValue([5]);
      const due = vi.spyOn(store, "due").mockRejectedValue(new Error("no such table"));
      await sim.sleep(120_000);
      expect([due.mock.calls.length, warn.mock.calls.length]).toEqual([1, 0]);
      await sim.sleep(HOUR_MS);
      expect(warn).toHaveBeenCalledTimes(1);
    },
  });
});
