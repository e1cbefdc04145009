import { expect, test } from "vitest";
import { defineObject, notifyAll, randomNotify } from "../../../src/index.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

type Node = Simulation["nodes"][number];

async function withTwoNodes(workload: (sim: Simulation, a: Node, b: Node) => Promise<void>): Promise<void> {
  await simulate({ seeds: 1, nodes: 2, workload: (sim) => workload(sim, ...(sim.nodes as [Node, Node])) });
}

const Lamp = defineObject("lamp", { state: () => 0, calls: { on: () => undefined } });
const LAMP = { object: "lamp", key: "hall" };

test("a monitor of an object reports normal when it moves or is idle, and noSuchProcess afterwards", () =>
  withTwoNodes(async (sim, a, b) => {
    a.host(Lamp);
    await b.object(Lamp, LAMP.key).on();
    const moved = b.monitor(LAMP).down;
    await sim.sleep(100);
    b.host(Lamp);
    await sim.settle();
    await a.drain();
    expect((await moved).reason.kind).toBe("normal");

    await b.object(Lamp, LAMP.key).on();
    expect((await b.monitor(LAMP).down).reason.kind).toBe("normal");
    expect((await b.monitor(LAMP).down).reason.kind).toBe("noSuchProcess");
  }));

test("a monitor of a singleton reports normal when it leaves its only node", () =>
  withTwoNodes(async (sim, a, b) => {
    const job = a.singleton("job", () => {});
    await b.names.waitFor("job");
    const { down } = b.monitor({ name: "job" });
    await sim.settle();
    await job.leave();
    expect((await down).reason.kind).toBe("normal");
  }));

test.each([
  ["notifyAll", notifyAll],
  ["randomNotify", randomNotify],
])("a watch reports nameClash for a loser that %s keeps running", (_name, resolve) =>
  withTwoNodes(async (sim, a, b) => {
    sim.partition([a], [b]);
    await sim.eventually(() => sim.nodes.every((node) => node.nodes().length === 1));
    const reasons = new Set<string>();
    const holders = [];
    for (const node of [a, b]) {
      const holder = node.spawn();
      holders.push(holder);
      await node.names.register("cart", holder, { resolve });
      void (async () => {
        for await (const event of node.names.watch("cart"))
          if (event.kind === "unregistered") reasons.add(event.reason.kind);
      })();
    }
    sim.heal();
    await sim.sleep(5_000);
    expect([...reasons]).toEqual(["nameClash"]);
    expect(holders.map(({ signal }) => signal.aborted)).toEqual([false, false]);
  }),
);
