import { expect, test } from "vitest";
import { type ClusterNode, defineObject, type ObjectStore } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

/** A cart's call to a log waits for the cart's save. Meanwhile, other code on the cart's node sends to the log. */
async function setUp(sim: Simulation, fault: "fails" | "hangs", callAfterMs = 0) {
  const [node, other] = sim.nodes as [ClusterNode, ClusterNode];
  const handled: string[] = [];
  const Log = defineObject("log", {
    state: () => 0,
    calls: { add: (_, entry: string) => handled.push(entry) },
  });
  const Cart = defineObject("cart", {
    state: () => 0,
    calls: {
      change: (self) => void self.state++,
      report: (self) => Promise.all(["cart 1", "cart 2"].map((entry) => self.object(Log, "a").add(entry))),
    },
  });
  let isHealthy = false;
  const store: ObjectStore = {
    claim: (...args) => sim.objects.claim(...args),
    due: (...args) => sim.objects.due(...args),
    async save(...args) {
      await sim.sleep(50);
      if (!isHealthy && fault === "fails") throw new Error("The database is down.");
      while (!isHealthy) await sim.sleep(100);
      return sim.objects.save(...args);
    },
  };
  other.host(Log);
  node.host(Cart, { store });
  await sim.sleep(1_000);
  const cart = node.object(Cart, "a", { timeoutMs: 120_000 });
  const changed = cart.change();
  await sim.sleep(callAfterMs);
  const ended = Promise.allSettled([changed, cart.report()]);
  await sim.sleep(30);
  node.send({ object: "log", key: "a" }, { call: "add", args: ["send"] });
  const repair = () => {
    isHealthy = true;
    return ended;
  };
  return { handled, Log, node, repair };
}

async function run(workload: (sim: Simulation) => Promise<void>) {
  await simulate({ seeds: 1, nodes: 2, workload });
}

test.each([0, 20_000])("a save that has failed for %i ms holds up no send to another object", (afterMs) =>
  run(async (sim) => {
    const { handled, repair } = await setUp(sim, "fails", afterMs);
    await sim.sleep(200);
    expect(handled).toEqual(["send"]);
    await repair();
    expect(handled).toEqual(["send", "cart 1", "cart 2"]);
  }),
);

test("a hung save fails no call to another object", () =>
  run(async (sim) => {
    const { handled, Log, node, repair } = await setUp(sim, "hangs");
    await node.object(Log, "a", { timeoutMs: 500 }).add("call");
    await repair();
    expect(handled).toEqual(["send", "call", "cart 1", "cart 2"]);
  }));

test("G2: a send waits behind calls whose save is only slow", () =>
  run(async (sim) => {
    const { handled, repair } = await setUp(sim, "hangs");
    await sim.sleep(4_000);
    await repair();
    await sim.sleep(200);
    expect(handled).toEqual(["cart 1", "cart 2", "send"]);
  }));

test("stop() delivers a send that waits behind a hung save", () =>
  run(async (sim) => {
    const { handled, node } = await setUp(sim, "hangs");
    void node.stop();
    await sim.sleep(1_000);
    expect(handled).toEqual(["send"]);
  }));
