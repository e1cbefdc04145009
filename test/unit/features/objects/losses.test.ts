import { expect, test, vi } from "vitest";
import { defineObject } from "../../../../src/index.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

test("node.stop() skips onStop, and loses a state without a store", () =>
  onThreeNodes(async ([a, b], sim) => {
    const onStop = vi.fn();
    const Counter = defineObject("counter", {
      state: () => 0,
      calls: { add: (self) => ++self.state },
      onStop,
    });
    for (const node of [a, b]) node.host(Counter);
    await sim.sleep(500);
    await a.object(Counter, "x").add();
    const [owner, other] = a.stats().objects.active === 1 ? [a, b] : [b, a];
    await owner.stop();
    await sim.sleep(100);
    expect([await other.object(Counter, "x").add(), onStop.mock.calls.length]).toEqual([1, 0]);
  }));

test("a retry with ageMs runs again once its deleted object has moved", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    let runs = 0;
    const Order = defineObject("order", {
      state: () => 0,
      calls: {
        pay: (self) => (self.state = ++runs),
        remove: (self) => self.end({ forget: true }),
      },
    });
    a.host(Order, { store: sim.objects });
    const beganAtMs = sim.nowMs;
    const pay = () => c.object(Order, "x", { id: "payment", ageMs: Math.ceil(sim.nowMs - beganAtMs) }).pay();
    await pay();
    await c.object(Order, "x").remove();
    await expect(pay()).rejects.toMatchObject({ outcome: "unknown" });
    await a.drain();
    b.host(Order, { store: sim.objects });
    expect(await pay()).toBe(2);
  }));
