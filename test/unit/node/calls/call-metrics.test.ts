import { expect, test } from "vitest";
import { defineObject, LATENCY_BUCKETS_MS, memoryObjects, type ObjectStore } from "../../../../src/index.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { failureOf } from "../../features/objects/cluster.ts";

async function start(seed: string, saveMs = 0) {
  const shells = new Shells(seed);
  const host = await shells.start("host", { limits: { mailbox: 3 } });
  const client = await shells.start("client");
  const Cart = defineObject("cart", {
    state: () => ({ items: 0 }),
    onStart: () => undefined,
    calls: {
      add: (self) => (self.state.items += 1),
      wait: (_self, ms: number, _padding?: string) => pause(shells.clock, ms),
      fail(_self, code?: string) {
        throw Object.assign(new Error("no"), { code });
      },
    },
    reads: { items: (state) => state.items },
  });
  const kept = memoryObjects();
  const store: ObjectStore = {
    claim: (...given) => kept.claim(...given),
    due: (...given) => kept.due(...given),
    save: (...given) => pause(shells.clock, saveMs).then(() => kept.save(...given)),
  };
  host.host(Cart, { store });
  const cart = client.object(Cart, "ann");
  await shells.until(cart.add());
  return { shells, host, client, Cart, cart, stats: () => host.stats().objects.byType["cart"] };
}

test("metrics record the count and latency of object calls, reads and lifecycle hooks", async () => {
  const { shells, cart, client, stats } = await start("latency", 20);
  await shells.until(Promise.all([cart.wait(300), cart.add(), cart.items()]));
  const { add, items, onStart, wait } = stats()?.methods ?? {};
  expect([add?.calls, items?.calls, onStart?.calls, wait?.calls]).toEqual([2, 1, 1, 1]);
  expect(wait?.latency.buckets).toHaveLength(LATENCY_BUCKETS_MS.length + 1);
  expect(wait?.latency.buckets[LATENCY_BUCKETS_MS.indexOf(500)]).toBe(1);
  expect(add?.latency.sumMs).toBeCloseTo(340, -1);
  expect(stats()?.queueWait).toMatchObject({ count: 3, sumMs: expect.closeTo(300, -1) });
  expect(stats()?.saveLatency).toMatchObject({ count: 2, sumMs: expect.closeTo(40, 0) });
  expect(client.stats().calls).toEqual({
    process: { calls: 0, failures: {} },
    object: { calls: 4, failures: {} },
    service: { calls: 0, failures: {} },
  });
});

test("method names and error codes cannot create unlimited metric labels", async () => {
  const { shells, cart, client, stats } = await start("labels");
  const codes = [undefined, "has a blank", ...Array.from({ length: 20 }, (_, index) => `E${index}`), "E0"];
  for (const code of codes) await shells.until(failureOf(cart.fail(code)));
  await shells.until(failureOf(client.call({ object: "cart", key: "ann" }, { call: "typo" })));
  const failures = stats()?.methods["fail"]?.failures ?? {};
  expect(failures).toMatchObject({ CALL_FAILED: 1, E0: 2, E15: 1, other: 5 });
  expect(Object.keys(failures)).toHaveLength(18);
  expect(Object.keys(stats()?.methods ?? {}).sort()).toEqual(["_OTHER", "add", "fail", "onStart"]);
  expect(client.stats().calls.object.failures).toEqual({ CALL_FAILED: 23, INVALID_ARGUMENT: 1 });
});

test("metrics report the size of queued calls and which limit caused calls to be refused", async () => {
  const { shells, cart, stats } = await start("refusals");
  const calls = [];
  for (let index = 0; index < 6; index += 1) {
    calls.push(failureOf(cart.wait(500, "x".repeat(1_000))));
    await shells.run(20);
  }
  expect(stats()).toMatchObject({ mailboxBytes: expect.closeTo(3_000, -2), refusals: { mailbox: 2 } });
  await shells.until(Promise.all(calls));
  expect(stats()?.mailboxBytes).toBe(0);
  expect(stats()?.methods["wait"]).toMatchObject({
    calls: 6,
    failures: { LIMIT_EXCEEDED: 2 },
    latency: { count: 4 },
  });
});

test("time spent waiting for a watched object to change is not counted as call latency", async () => {
  const { shells, cart, Cart, client, stats } = await start("watch");
  client.watch(Cart, "ann", "items");
  await shells.run(3_000);
  await shells.until(cart.add());
  await shells.run(60_000);
  expect(stats()?.methods["items"]).toMatchObject({ calls: 2, latency: { count: 2, sumMs: 0 } });
});

test("the caller's metrics count failed process calls by error code", async () => {
  const { shells, client, host } = await start("processes");
  const broken = host.spawn(() => Promise.reject(new Error("no")));
  const silent = host.spawn(() => new Promise(() => undefined));
  await shells.until(client.names.register("broken", broken.pid));
  for (const to of [{ name: "broken" }, { name: "missing" }, silent.pid])
    await shells.until(failureOf(client.call(to, 1)));
  await shells.until(client.multicall([broken.pid, host.spawn(() => 1).pid], 1));
  expect(client.stats().calls.process).toEqual({
    calls: 5,
    failures: { CALL_FAILED: 2, NO_SUCH_NAME: 1, TIMEOUT: 1 },
  });
});
