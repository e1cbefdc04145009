import { expect, test, vi } from "vitest";
import { defineObject, memoryObjects } from "../../../../src/index.ts";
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

test.each(["self.end()", "the drain of its last host"])("%s loses an object's state without a store", (how) =>
  onThreeNodes(async ([a, b]) => {
    const Counter = defineObject("counter", {
      state: () => 0,
      calls: { add: (self) => ++self.state, end: (self) => self.end() },
    });
    a.host(Counter);
    const counter = b.object(Counter, "x");
    await counter.add();
    await (how === "self.end()" ? counter.end() : a.drain());
    b.host(Counter);
    expect(await counter.add()).toBe(1);
  }),
);

test.each([
  ["stop", 0],
  ["drain", 1],
] as const)("%s() during a save runs self.after %i times", (leave, times) =>
  onThreeNodes(async ([a, b], sim) => {
    const effect = vi.fn();
    const Counter = defineObject("counter", {
      state: () => 0,
      calls: {
        add(self) {
          self.state += 1;
          self.after(effect);
        },
      },
      reads: { count: (state) => state },
    });
    const store = memoryObjects();
    const save = store.save.bind(store);
    a.host(Counter, { store });
    await b.object(Counter, "x").count();
    // The store keeps the state at once, but confirms it late.
    store.save = (...args) => save(...args).finally(() => sim.sleep(500));
    b.send({ object: "counter", key: "x" }, { call: "add", args: [] });
    await sim.sleep(100);
    await a[leave]();
    b.host(Counter, { store });
    await sim.sleep(1_000);
    expect([await b.object(Counter, "x").count(), effect.mock.calls.length]).toEqual([1, times]);
  }),
);
