import { expect, test } from "vitest";
import { defineObject } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

const Session = defineObject("session", {
  strict: true,
  state: () => ({ devices: [] as string[] }),
  calls: {
    open(self, device: string) {
      if (!self.state.devices.includes(device)) self.state.devices.push(device);
      return self.state.devices.length;
    },
  },
  reads: { devices: (state) => state.devices },
});

test("a lease-backed object keeps its state when a simulated node crashes between two calls", async () => {
  let kept = 0;
  await simulate({
    seeds: 5,
    async workload(sim) {
      for (const node of sim.nodes) node.host(Session, { store: sim.objects });
      const devices = ["phone", "tablet", "laptop"];
      for (const device of devices) {
        if (device === "tablet") sim.kill(sim.pick(sim.nodes));
        await sim.pick(sim.nodes).object(Session, "ann", { id: device, timeoutMs: 60_000 }).open(device);
      }
      const found = await sim.pick(sim.nodes).object(Session, "ann").devices();
      if (found.join() !== devices.join()) throw new Error(`only ${found.join()} is left`);
      kept += 1;
    },
  });
  expect(kept).toBe(5);
});

test("an idle object stops after one to two times idleMs, but its alarm is exact", () =>
  onThreeNodes(async ([a], sim) => {
    const stops: number[] = [];
    const alarms: number[] = [];
    const Cart = defineObject("cart", {
      state: () => 0,
      calls: {
        use(self) {
          self.state = self.nowMs;
          self.alarm(300_000);
        },
      },
      onStop: (self) => void stops.push(self.nowMs - self.state),
      onAlarm: (self) => void alarms.push(self.nowMs - self.state),
    });
    a.host(Cart, { store: sim.objects });
    await Promise.all(Array.from({ length: 50 }, (_, key) => a.object(Cart, `${key}`).use()));
    await sim.sleep(150_000);
    expect(stops).toHaveLength(50);
    expect(Math.min(...stops)).toBeGreaterThanOrEqual(60_000);
    expect(Math.max(...stops)).toBeGreaterThan(110_000);
    expect(Math.max(...stops)).toBeLessThan(120_100);
    await sim.sleep(160_000);
    expect(alarms).toHaveLength(50);
    for (const afterMs of alarms) expect(afterMs).toBeCloseTo(300_000, -1);
  }));

test("an object limits the rate of requests from all nodes", () =>
  onThreeNodes(async (nodes, sim) => {
    const Rate = defineObject("rate", {
      state: () => ({ sinceMs: 0, count: 0 }),
      calls: {
        admit(self) {
          if (self.nowMs - self.state.sinceMs >= 10_000) self.state = { sinceMs: self.nowMs, count: 0 };
          self.state.count += 1;
          return self.state.count <= 5;
        },
      },
    });
    for (const node of nodes) node.host(Rate);
    await sim.sleep(2_000);
    const admitted = async (user: string) => {
      const requests = nodes.flatMap((node) =>
        Array.from({ length: 10 }, () => node.object(Rate, user).admit()),
      );
      return (await Promise.all(requests)).filter(Boolean).length;
    };
    expect([await admitted("ann"), await admitted("ann"), await admitted("bob")]).toEqual([5, 0, 5]);
    await sim.sleep(10_000);
    expect(await admitted("ann")).toBe(5);
  }));

test("in a split, both sides can save an object in turn, each after it has loaded it", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => ++self.state } });
    for (const node of [a, b]) node.host(Counter, { store: sim.objects });
    sim.partition([a], [b, c]);
    await sim.sleep(15_000);
    const [left, right] = [a.object(Counter, "x"), b.object(Counter, "x")];
    expect([await left.add(), await right.add()]).toEqual([1, 2]);
    await expect(left.add()).rejects.toMatchObject({ outcome: "unsaved" });
    expect(await left.add()).toBe(3);
  }));

test("a method that throws undoes its own changes, but not those of an object that it called", () => {
  const Ledger = defineObject("ledger", { state: () => 0, calls: { add: (self) => ++self.state } });
  const Account = defineObject("account", {
    state: () => 0,
    calls: {
      async pay(self) {
        self.state += 1;
        await self.object(Ledger, "all").add();
        throw new Error("declined");
      },
    },
    reads: { paid: (state) => state },
  });
  return simulate({
    seeds: 1,
    async workload(sim) {
      const node = sim.pick(sim.nodes);
      node.host(Ledger, { store: sim.objects });
      node.host(Account, { store: sim.objects });
      await expect(node.object(Account, "ann").pay()).rejects.toThrow("declined");
      expect([await node.object(Account, "ann").paid(), await node.object(Ledger, "all").add()]).toEqual([
        0, 2,
      ]);
    },
  });
});
