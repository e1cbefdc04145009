import { expect, test } from "vitest";
import { defineObject, defineService, type Lease } from "../../../src/index.ts";
import { onThreeNodes } from "./three-nodes.ts";

test("a former holder finishes its mailbox if onNotice sends it a last message", () =>
  onThreeNodes(async ([a], sim) => {
    let handled = 0;
    const first = a.spawn(
      async (message, { self }) => {
        if (message === "stop") return self.exit();
        await sim.sleep(100);
        handled += 1;
      },
      { onNotice: (_notice, { self }) => a.send(self, "stop") },
    );
    await a.names.register("lobby", first);
    for (let sent = 0; sent < 5; sent += 1) a.send({ name: "lobby" }, sent);
    await a.names.transfer("lobby", a.spawn());
    await first.exited;
    expect(handled).toBe(5);
  }));

test.each([
  ["the handler", ["handled", "granted"]],
  ["onNotice", ["granted", "handled"]],
])("in a drain, a release of a strict name in %s gives the order %j", (place, order) =>
  onThreeNodes(async ([a, b], sim) => {
    const events: string[] = [];
    const holder = a.spawn(
      async (message) => {
        if (message === "release") return lease.release();
        await sim.sleep(2_000);
        events.push("handled");
      },
      { onNotice: (_notice, { self }) => (place === "onNotice" ? lease.release() : a.call(self, "release")) },
    );
    const lease: Lease = await a.strictNames.register("billing", holder);
    const next = b.strictNames.register("billing", b.spawn(), { wait: true });
    a.send({ strictName: "billing" }, "work");
    await sim.sleep(100);
    await Promise.all([a.drain({ acceptMs: 1_000 }), next.then(() => events.push("granted"))]);
    expect(events).toEqual(order);
  }),
);

test.each(["flushed", "drain"] as const)("%s() waits for sends to a busy service", (method) =>
  onThreeNodes(async ([a, b], sim) => {
    let begun = 0;
    const Mail = defineService("mail", { calls: { post: () => sim.sleep(100 * ++begun) } });
    a.serve(Mail, { concurrency: 1 });
    await sim.settle();
    for (let sent = 0; sent < 5; sent += 1) b.send({ service: "mail" }, { call: "post", args: [] });
    await b[method]();
    expect(begun).toBe(5);
  }),
);

test("the first host with a higher deployment runs all objects", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const Cart = defineObject("cart", { state: () => 0, calls: { add: (self) => ++self.state } });
    for (const node of [a, b]) node.host(Cart, { deployment: 1 });
    const addToAll = () => Promise.all([..."abcdefgh"].map((key) => a.object(Cart, key).add()));
    await addToAll();
    c.host(Cart, { deployment: 2 });
    await sim.sleep(15_000);
    await addToAll();
    expect([a, b, c].map((node) => node.stats().objects.active)).toEqual([0, 0, 8]);
  }));

test.each([
  ["stay off the old host with a higher deployment", 2, false],
  ["fail on the old host with the same deployment", 1, true],
])("when a new host drains, its upgraded objects %s", (_, deployment, hasFailures) =>
  onThreeNodes(async ([old, first, second], sim) => {
    const Cart = defineObject("cart", { state: () => 0, calls: { add: (self) => ++self.state } });
    const Upgraded = defineObject("cart", {
      version: 2,
      upgrade: Number,
      state: () => 0,
      calls: { add: (self) => ++self.state },
    });
    const addToAll = async () => {
      await sim.sleep(15_000);
      const keys = Array.from({ length: 30 }, (_, key) => `cart-${key}`);
      const results = await Promise.allSettled(keys.map((key) => old.object(Cart, key).add()));
      return results.some(({ status }) => status === "rejected");
    };
    old.host(Cart, { store: sim.objects, deployment: 1 });
    await addToAll();
    for (const node of [first, second]) node.host(Upgraded, { store: sim.objects, deployment });
    expect(await addToAll()).toBe(false);
    await first.drain();
    expect(await addToAll()).toBe(hasFailures);
  }),
);

test("a host with a lower deployment gets no objects until the last higher one drains", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const Cart = defineObject("cart", { state: () => 0, calls: { add: (self) => ++self.state } });
    for (const node of [a, b]) node.host(Cart, { deployment: 2 });
    const addToAll = () => Promise.all([..."abcdefgh"].map((key) => c.object(Cart, key).add()));
    await addToAll();
    c.host(Cart, { deployment: 1 });
    const activeOnC: number[] = [];
    for (const node of [a, b]) {
      await node.drain();
      await sim.sleep(15_000);
      await addToAll();
      activeOnC.push(c.stats().objects.active);
    }
    expect(activeOnC).toEqual([0, 8]);
  }));
