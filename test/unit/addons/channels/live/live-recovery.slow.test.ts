import { expect, test, vi } from "vitest";
import { z } from "zod";
import type { FeedConnection } from "../../../../../src/addons/channels/broadcast/feed.ts";
import { LiveObjects } from "../../../../../src/addons/channels/live/live-objects.ts";
import type { ClusterNode } from "../../../../../src/api/cluster-node.ts";
import { checked, defineObject } from "../../../../../src/features/objects/define.ts";
import { shardOf } from "../../../../../src/features/objects/shards.ts";
import type { ObjectStore } from "../../../../../src/features/objects/store.ts";
import { memoryObjects } from "../../../../../src/features/objects/stores/memory.ts";
import { failureOf, startCluster } from "../../../features/objects/cluster.ts";
import { feedParts, owner } from "../feed-parts.ts";

const ID = { type: "list", key: "x", shard: shardOf("list", "x") };

/** Node `a` hosts a list. Clients join it through `b`, unless they name another node. */
async function start(seed: string) {
  const { nodes, shells } = await startCluster(seed, "a", "b", "c");
  const [a, b, c] = nodes;
  const ran: string[] = [];
  const List = defineObject("list", {
    state: () => [] as string[],
    calls: {
      add: checked(z.string(), (self, text) => void self.state.push(text)),
      remove: checked(z.string(), (self, text) => {
        ran.push(`remove ${text}`);
        if (!self.state.includes(text)) throw Object.assign(new Error("Not listed."), { code: "REFUSED" });
        self.state = self.state.filter((other) => other !== text);
      }),
      mistake: checked(z.string(), (self) => self.alarm(Number.NaN)),
      slow: checked(z.number(), (_self, ms) => new Promise<void>((done) => shells.clock.after(ms, done))),
    },
    reads: { all: (state) => state },
  });
  const stored = { now: memoryObjects(), saves: 0 };
  const store: ObjectStore = {
    claim: (...args) => stored.now.claim(...args),
    save: (...args) => {
      stored.saves += 1;
      return stored.now.save(...args);
    },
    due: (...args) => stored.now.due(...args),
  };
  const host = a.host(List, { store });
  const servers = new Map(
    nodes.map((node) => [
      node,
      new LiveObjects({ ...feedParts(node, shells.clock), limits: { outboundBytes: 100_000 } }),
    ]),
  );
  const join = (
    given: { node?: ClusterNode; key?: string; owner?: FeedConnection; heldVersion?: unknown } = {},
  ) => {
    const { key = "x", node = b } = given;
    const frames: [event: string, payload: Record<string, unknown>][] = [];
    const push = (event: string, json: string) => frames.push([event, JSON.parse(json)]);
    const target = { type: List, key, read: "all", args: [], calls: ["add", "remove", "mistake", "slow"] };
    const subscription = (servers.get(node) as LiveObjects).subscribe(target, {
      owner,
      ...given,
      push,
      refuse() {},
    });
    subscription.start();
    const call = async (name: string, input: unknown, ageMs?: number, user = { id: "ann" }) => {
      const { json } = await subscription.call({ name, input, id: `${input}`, ageMs }, user);
      return JSON.parse(json);
    };
    const skip = (name: string, id: string) => subscription.skip({ name, id }, { id: "ann" });
    return { call, skip, frames, leave: subscription.leave };
  };
  await shells.run(500);
  return { a, c, host, join, List, list: b.object(List, "x"), ran, shells, store, stored };
}

test("a retry of a refused call gets the same refusal, even after the object moved to another node", async () => {
  const { c, host, join, List, list, ran, shells, store } = await start("refusal");
  const first = join();
  await shells.until(Promise.all([first.call("remove", "milk"), first.call("add", "milk")]));
  c.host(List, { store });
  await shells.until(host.close());
  expect(await shells.until(join({ node: c }).call("remove", "milk", 1_000))).toEqual({
    outcome: "unknown",
    code: "REFUSED",
    message: "Not listed.",
  });
  expect([ran, await shells.until(list.all())]).toEqual([["remove milk"], ["milk"]]);
});

test("retrying a failed call reveals no server-side error details to the client", async () => {
  const { join, shells } = await start("mistake");
  const { call } = join();
  for (const _ of [1, 2]) expect(await shells.until(call("mistake", "x"))).toEqual({ outcome: "unsaved" });
});

test("a timed-out call is not run on retry if a later call from the client has already run", async () => {
  const { join, list, ran, shells } = await start("timeout");
  const first = join();
  await shells.until(Promise.all([first.call("slow", 8_000), first.call("remove", "milk")]));
  await shells.until(first.call("add", "milk"));
  expect(await shells.until(join().call("remove", "milk", 9_000))).toEqual({ outcome: "unknown" });
  expect([ran, await shells.until(list.all())]).toEqual([[], ["milk"]]);
});

test.each([300, 1_000, 3_000])(
  "retrying an old refused call does not run it after a newer call (%i earlier refusals)",
  async (count) => {
    const { join, list, shells } = await start("many refusals");
    const first = join();
    for (let index = 0; index < count; index += 1) first.skip("add", `item ${index}`);
    await shells.until(first.call("add", "milk"));
    expect(await shells.until(join().call("add", "item 0", 1_000))).toEqual({ outcome: "unknown" });
    expect(await shells.until(list.all())).toEqual(["milk"]);
  },
);

test("a server-side call that threw runs again when retried with the same id", async () => {
  const { a, List, list, shells } = await start("program");
  const remove = () => shells.until(failureOf(a.object(List, "x", { id: "1" }).remove("milk")));
  expect(await remove()).toMatchObject({ cause: { code: "REFUSED" } });
  await shells.until(list.add("milk"));
  expect(await remove()).toEqual({ resolved: undefined });
});

test("an object's store record is deleted when the object stops, if its state never changed", async () => {
  const { join, shells, stored } = await start("unused");
  const client = join({ heldVersion: "99.0" });
  await shells.until(client.call("remove", "milk"));
  await shells.run(1_000);
  expect(await stored.now.read?.(ID)).toBeDefined();
  client.leave();
  await shells.run(125_000);
  expect(await stored.now.read?.(ID)).toBeUndefined();
});

test("leaving a channel cancels the client's queued object call, but not a running one", async () => {
  const { join, list, shells } = await start("withdraw");
  const [running, queued] = [join(), join()];
  const slow = running.call("slow", 2_000);
  await shells.run(500);
  void queued.call("add", "milk");
  await shells.run(500);
  running.leave();
  queued.leave();
  expect(await shells.until(slow)).toEqual({});
  await shells.run(500);
  expect(await shells.until(list.all())).toEqual([]);
});

test("leaving a channel cancels the client's object call while no node hosts the object", async () => {
  const { c, host, join, List, list, shells, store } = await start("no host");
  await shells.until(host.close());
  const client = join();
  void client.call("add", "milk");
  await shells.run(500);
  client.leave();
  c.host(List, { store });
  await shells.run(2_000);
  expect(await shells.until(list.all())).toEqual([]);
});

test("deduplicating a call takes few lookups, even after many refused calls from the client", async () => {
  const { join, shells } = await start("many refusals");
  const { call } = join();
  const searchesFor = async (name: string, input: string): Promise<number> => {
    // Remembered answers are searched as bytes, and decoded after each hit.
    const search = vi.spyOn(Buffer.prototype, "includes");
    await shells.until(call(name, input));
    const { length } = search.mock.calls;
    search.mockRestore();
    return length;
  };
  for (let index = 0; index < 50; index += 1) await searchesFor("remove", `item ${index}`);
  expect(await searchesFor("remove", "milk")).toBeLessThan(10);
  expect(await searchesFor("add", "tea")).toBeLessThan(10);
});

test("after the store loses an object's data, a rejoining client is reset to the object's new state", async () => {
  const { join, list, shells, stored } = await start("emptied");
  await shells.until(list.add("old"));
  const first = join();
  await shells.run(500);
  stored.now = memoryObjects();
  first.leave();
  // The owner still has the old state, and finds out when the store refuses to confirm it.
  for (const expected of [undefined, { value: [], version: expect.any(String), rewound: true }]) {
    const { frames, leave } = join({ heldVersion: "99.0" });
    await shells.run(1_000);
    expect(frames.find(([, { rewound }]) => rewound)?.[1]).toEqual(expected);
    leave();
  }
});

test("a node that no longer owns an object cannot roll clients back to an older state", async () => {
  const { join, list, shells, stored } = await start("former");
  await shells.until(list.add("old"));
  await stored.now.claim(ID, undefined);
  const { frames } = join({ heldVersion: "2.1" });
  await shells.run(2_000);
  expect(frames.map(([event, { rewound }]) => [event, rewound])).toEqual([["value", undefined]]);
});

test("an object is saved only once when many clients claim to have a newer version of its state", async () => {
  const { join, list, shells, stored } = await start("claims");
  await shells.until(list.add("milk"));
  stored.saves = 0;
  for (const heldVersion of [7, "x", `${"9".repeat(30)}.0`]) join({ heldVersion });
  await shells.run(1_000);
  expect(stored.saves).toBe(0);
  const clients = Array.from({ length: 20 }, () => join({ heldVersion: "99.0" }));
  await shells.run(1_000);
  expect(stored.saves).toBe(1);
  for (const { frames } of clients)
    expect(frames).toEqual([["value", { value: ["milk"], version: "1.2", rewound: true }]]);
});

test("a congested connection skips an object's updates, and gets the latest value once its send buffer is empty", async () => {
  const { join, list, shells } = await start("full");
  const connection = { ...owner, unreadBytes: 50_000 };
  const { call, frames } = join({ owner: connection });
  const eventsAfter = async (unreadBytes: number, change?: () => Promise<unknown>) => {
    connection.unreadBytes = unreadBytes;
    await shells.until(Promise.resolve(change?.()));
    await shells.run(200);
    return frames.splice(0).map(([event, { value }]) => (Array.isArray(value) ? value.length : event));
  };
  expect(await eventsAfter(50_000, () => list.add("x".repeat(500)))).toEqual([]);
  expect(await eventsAfter(0)).toEqual([1]);
  expect(await eventsAfter(0, () => list.add("a"))).toEqual(["patch"]);
  expect(await eventsAfter(50_000, () => list.add("b"))).toEqual([]);
  // The reply must not find a live value that lacks the call.
  expect(await eventsAfter(50_000, () => call("add", "c"))).toEqual(["stale"]);
  expect(await eventsAfter(0)).toEqual([4]);
});

test("a small value update waits behind a large one on the same client connection", async () => {
  const { join, list, shells } = await start("turns");
  await shells.until(list.add("x".repeat(90_000)));
  const connection = { ...owner, unreadBytes: 10_000 };
  const large = join({ owner: connection });
  await shells.run(200);
  const small = join({ owner: connection, key: "y" });
  await shells.run(200);
  expect([large.frames.length, small.frames.length]).toEqual([0, 0]);
  large.leave();
  await shells.run(200);
  expect([large.frames.length, small.frames.length]).toEqual([0, 1]);
});

test("a retry after a token renewal does not count as a reused id", async () => {
  const { join, shells } = await start("renewed");
  const renewed = { id: "ann", expiresMs: 2e12 };
  await shells.until(join().call("add", "milk"));
  expect(await shells.until(join().call("add", "milk", 10, renewed))).toEqual({});
});

test("a call that saved state and then threw is not run again when the client retries it", async () => {
  const { a, shells } = await start("partly saved");
  const Account = defineObject("account", {
    state: () => ({ paid: 0 }),
    calls: {
      pay: checked(z.number(), async (self, amount) => {
        self.state.paid += amount;
        await self.save();
        throw new Error("The receipt was not sent.");
      }),
    },
    reads: { paid: (state) => state.paid },
  });
  a.host(Account, { store: memoryObjects() });
  const live = new LiveObjects({ ...feedParts(a, shells.clock), limits: { outboundBytes: 100_000 } });
  const target = { type: Account, key: "x", read: "paid", args: [], calls: ["pay"] };
  const client = live.subscribe(target, { owner, push() {}, refuse() {} });
  client.start();
  for (const attempt of ["first", "repeat"]) {
    const { json } = await shells.until(client.call({ name: "pay", input: 5, id: "1" }, { id: "ann" }));
    expect(JSON.parse(json), attempt).toEqual({ outcome: "unknown" });
  }
  expect(await shells.until(a.object(Account, "x").paid())).toBe(5);
});
