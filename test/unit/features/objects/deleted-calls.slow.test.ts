import { expect, test } from "vitest";
import { shardOf } from "../../../../src/features/objects/shards.ts";
import type { Claimed } from "../../../../src/features/objects/store.ts";
import { type ClusterNode, defineObject, type ObjectHost } from "../../../../src/index.ts";
import { pack, unpack } from "../../../../src/kernel/values/msgpack.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const HOUR_MS = 3_600_000;

function defineCart(idleMs: number | undefined, hooks: string[]) {
  return defineObject("cart", {
    state: async () => [] as string[],
    idleMs,
    onStart: () => hooks.push("onStart"),
    calls: {
      add: (self, item: string) => self.state.push(item),
      checkOut(self) {
        self.end({ forget: true });
        return `${self.state.length} items`;
      },
    },
    reads: { items: (state) => state },
  });
}

function shopOf(sim: Simulation, isStored: boolean, idleMs: number | undefined) {
  const [web, first, second] = sim.nodes as [ClusterNode, ClusterNode, ClusterNode];
  const hooks: string[] = [];
  const Cart = defineCart(idleMs, hooks);
  const host = (node: ClusterNode): ObjectHost => node.host(Cart, isStored ? { store: sim.objects } : {});
  const firstHost = host(first);
  return {
    sim,
    hooks,
    states: web.states(Cart),
    cart: (id?: string, ageMs?: number) => web.object(Cart, "ann", { id, ageMs }),
    async move() {
      host(second);
      await sim.sleep(2_000);
      await firstHost.close();
    },
  };
}

async function withShop(
  isStored: boolean,
  run: (shop: ReturnType<typeof shopOf>) => Promise<void>,
  idleMs?: number,
) {
  await simulate({ seeds: 1, workload: (sim) => run(shopOf(sim, isStored, idleMs)) });
}

test.each([true, false])("ids outlast a deletion, idling and a move (store: %s)", (isStored) =>
  withShop(isStored, async ({ cart, move, sim, states }) => {
    await cart("tea").add("tea");
    expect(await cart("order").checkOut()).toBe("1 items");
    expect(await cart().items()).toEqual([]);
    await sim.sleep(180_000);
    await move();
    expect([(await states.list()).keys, await states.get("ann")]).toEqual([[], undefined]);
    for await (const line of states.export()) expect.unreachable(line);
    expect(await states.delete("ann")).toBe(false);
    await cart().add("milk");
    expect([await cart("order").checkOut(), await cart("tea").add("tea")]).toEqual(["1 items", 1]);
    expect(await cart().items()).toEqual(["milk"]);
  }),
);

test.each([true, false])(
  "a deleted state's id with other arguments has the outcome none (store: %s)",
  (isStored) =>
    withShop(isStored, async ({ cart }) => {
      await cart("first").add("tea");
      await cart("order").checkOut();
      for (const ageMs of [undefined, 10])
        await expect(cart("first", ageMs).add("milk")).rejects.toMatchObject({
          outcome: "none",
          message: expect.stringContaining("was not run"),
        });
    }),
);

test.each([true, false])("ids outlast states.delete() and an import without ids (store: %s)", (isStored) =>
  withShop(isStored, async ({ cart, states }) => {
    await cart("tea").add("tea");
    expect(await states.delete("ann")).toBe(true);
    await states.import(['{"key":"ann","state":["milk"]}\n']);
    expect([await cart("tea").add("tea"), await cart().items()]).toEqual([1, ["milk"]]);
  }),
);

test.each([true, false])("a deleted state's ids go after a day, without a start (store: %s)", (isStored) =>
  withShop(isStored, async ({ cart, hooks, sim }) => {
    await cart().add("tea");
    await cart("order").checkOut();
    await sim.sleep(23 * HOUR_MS);
    expect(await cart("order").checkOut()).toBe("1 items");
    await sim.sleep(25 * HOUR_MS);
    expect(hooks).toHaveLength(2);
    expect(await sim.objects.list?.("cart", { prefix: "", limit: 1 })).toMatchObject({ keys: [] });
    expect(await cart("order").checkOut()).toBe("0 items");
  }),
);

test("without a store, an idle object keeps its state, and a read leaves none", () =>
  withShop(false, async ({ cart, move, sim, states }) => {
    await cart().items();
    await sim.sleep(180_000);
    expect((await states.list()).keys).toEqual([]);
    await cart().add("tea");
    await sim.sleep(180_000);
    await move();
    await sim.sleep(48 * HOUR_MS);
    expect(await cart().items()).toEqual(["tea"]);
  }));

test.each([false, true])("idleMs deletes a state without a store, but not its ids (moved: %s)", (isMoved) =>
  withShop(
    false,
    async ({ cart, move, sim }) => {
      await cart("tea").add("tea");
      if (isMoved) await move();
      await sim.sleep(180_000);
      expect([await cart("tea").add("tea"), await cart().items()]).toEqual([1, []]);
    },
    30_000,
  ),
);

test("an object remembers its last 1,024 ids for a day", () =>
  withShop(true, async ({ cart, sim }) => {
    const addAll = (from: number) =>
      Promise.all(Array.from({ length: 1_024 }, (_, index) => cart(`${from + index}`).add("")));
    await addAll(0);
    const answers = await addAll(1_024);
    await sim.sleep(23 * HOUR_MS);
    await cart().add("");
    expect(await addAll(1_024)).toEqual(answers);
  }));

test("a full node refuses new objects, and keeps idle states but not the ids of deleted ones", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    options: { limits: { objectBytes: 1_200_000 } },
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      const Cart = defineCart(undefined, []);
      node.host(Cart);
      for (let key = 0; key < 1_000; key += 1)
        await node.object(Cart, `gone ${key}`, { id: "x".repeat(500) }).checkOut();
      let added = 0;
      const fill = async (): Promise<void> => {
        for (; ; added += 1) await node.object(Cart, `${added}`).add("x".repeat(50_000));
      };
      for (const _ of ["running", "idle"]) {
        await expect(fill()).rejects.toThrow("objectBytes");
        await sim.sleep(180_000);
      }
      expect(added).toBeGreaterThan(15);
      for (let key = 0; key < added; key += 1)
        expect(await node.object(Cart, `${key}`).items()).toHaveLength(1);
    },
  }));

test("a remnant that a host of 0.9.0 has used as a state does not run onAlarm", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      const { definition } = defineCart(undefined, []);
      const Cart = defineObject("cart", { ...definition, onAlarm: (self) => self.end({ forget: true }) });
      const host = node.host(Cart, { store: sim.objects });
      await node.object(Cart, "ann", { id: "order" }).checkOut();
      await host.close();
      const id = { type: "cart", key: "ann", shard: shardOf("cart", "ann") };
      const { record, turn } = (await sim.objects.claim(id, undefined)) as Claimed;
      // 0.9.0 read the first two parts, and kept the alarm.
      const [, answers] = unpack(record?.state as Uint8Array) as [Uint8Array, unknown];
      const used = { version: 1, alarmMs: record?.alarmMs, state: pack([pack(["milk"]), answers]) };
      await sim.objects.save(id, turn, 1, used);
      node.host(Cart, { store: sim.objects });
      await sim.sleep(25 * HOUR_MS);
      expect(await node.object(Cart, "ann").items()).toEqual(["milk"]);
    },
  }));

test("a remnant expires without state(), which may fail for a deleted key", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      const accounts = new Map([["ann", ["tea"]]]);
      const Cart = defineObject("cart", {
        ...defineCart(undefined, []).definition,
        state: (key) => accounts.get(String(key)) ?? Promise.reject(new Error("No such account.")),
      });
      node.host(Cart, { store: sim.objects });
      await node.object(Cart, "ann", { id: "order" }).checkOut();
      accounts.clear();
      await sim.sleep(25 * HOUR_MS);
      expect(await sim.objects.list?.("cart", { prefix: "", limit: 1 })).toMatchObject({ keys: [] });
    },
  }));

test("the ids of deleted states make room for states that are handed over", () =>
  simulate({
    seeds: 1,
    nodes: 4,
    options: { limits: { objectBytes: 1_200_000 } },
    async workload(sim) {
      const [last, ...others] = sim.nodes as [ClusterNode, ...ClusterNode[]];
      const { definition } = defineCart(undefined, []);
      const Cart = defineObject("cart", {
        ...definition,
        calls: { ...definition.calls, checkOut: (self) => definition.calls.checkOut(self).padEnd(8_000) },
      });
      for (const node of sim.nodes) node.host(Cart);
      await sim.sleep(2_000);
      const carts = Array.from({ length: 100 }, (_, key) => last.object(Cart, `${key}`));
      for (const cart of carts) await cart.add("x".repeat(2_000));
      for (let key = 0; key < 300; key += 1)
        await last.object(Cart, `gone ${key}`, { id: "order" }).checkOut();
      for (const node of others) await node.drain();
      await sim.sleep(2_000);
      for (const cart of carts) expect(await cart.items()).toHaveLength(1);
    },
  }));

test("after a split, an idle state stays like that of a running object", async () => {
  async function itemsAfterSplit(idleMs: number | undefined) {
    let items: unknown;
    await simulate({
      seeds: 1,
      nodes: 2,
      async workload(sim) {
        const [first, second] = sim.nodes as [ClusterNode, ClusterNode];
        const Cart = defineCart(idleMs, []);
        const cartsOf = (node: ClusterNode) => [..."abcdefgh"].map((key) => node.object(Cart, key));
        for (const node of sim.nodes) node.host(Cart);
        await sim.sleep(2_000);
        for (const cart of cartsOf(first)) await cart.add("tea");
        await sim.sleep(180_000);
        sim.partition([first], [second]);
        await sim.sleep(30_000);
        for (const cart of [...cartsOf(first), ...cartsOf(second)]) await cart.add("jam");
        await sim.sleep(180_000);
        sim.heal();
        await sim.sleep(30_000);
        items = await Promise.all(cartsOf(first).map((cart) => cart.add("milk")));
      },
    });
    return items;
  }
  expect(await itemsAfterSplit(undefined)).toEqual(await itemsAfterSplit(Number.POSITIVE_INFINITY));
});

test("without a store, an alarm that onStop sets for an idle object fires", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      const Cart = defineObject("cart", {
        ...defineCart(undefined, []).definition,
        onStop: (self, why) => why === "idle" && self.alarm(HOUR_MS),
        onAlarm: (self) => self.end({ forget: true }),
      });
      node.host(Cart);
      await node.object(Cart, "ann").add("tea");
      await sim.sleep(2 * HOUR_MS);
      expect((await node.states(Cart).list()).keys).toEqual([]);
    },
  }));
