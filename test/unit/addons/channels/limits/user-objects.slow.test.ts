import { expect, test } from "vitest";
import { History } from "../../../../../src/addons/channels/history/history.ts";
import { LiveObjects } from "../../../../../src/addons/channels/live/live-objects.ts";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import type { HostOptions } from "../../../../../src/features/objects/types.ts";
import { memoryObjects } from "../../../../../src/index.ts";
import type { NodeOptions } from "../../../../../src/node/options.ts";
import { serveWithoutSockets } from "../../../../support/channels/channels-connection.ts";
import { Shells } from "../../../../support/clusters/shells.ts";
import { failureOf } from "../../../features/objects/cluster.ts";
import { feedParts, owner } from "../feed-parts.ts";

const Cart = defineObject("cart", {
  state: () => [] as string[],
  idleMs: Number.POSITIVE_INFINITY,
  calls: { add: (self, item: string) => self.state.push(item) },
  reads: { items: (state) => state },
});
/** Room for about 45 objects without a store. */
const SMALL = { objectBytes: 100_000 };

async function start(seed: string, limits: NodeOptions["limits"], hostOptions?: HostOptions) {
  const shells = new Shells(seed);
  const node = await shells.start("a", { limits });
  node.host(Cart, hostOptions);
  let tags = 0;
  const parts = {
    ...feedParts(node, shells.clock),
    limits: { historyBytes: 20_000, historyMs: 300_000, historyQueueBytes: 1e6, outboundBytes: 1e6 },
  };
  const history = new History({ ...parts, name: "test", store: undefined, random: () => `t${tags++}` });
  const live = new LiveObjects(parts);
  const displaced: string[] = [];
  const served = new Set<string>();
  const join = async (kind: "history" | "live", key: string, userId: string) => {
    const displace = (): void => {
      displaced.push(key);
      subscription.leave();
    };
    const push = (event: string): void => void (event === "stale" || served.add(key));
    const subscriber = { owner: { ...owner, userId }, push, refuse() {}, displace };
    const subscription =
      kind === "history"
        ? history.subscribe(key, undefined, subscriber)
        : live.subscribe({ type: Cart, key, read: "items", args: [], calls: [] }, subscriber);
    subscription.start();
    await shells.run(100);
    return subscription;
  };
  const say = (topic: string) =>
    shells.until(history.append(topic, "said", `{"text":"${"x".repeat(3_000)}"}`));
  const add = (key: string) => shells.until(node.object(Cart, key).add("milk"));
  return { add, displaced, join, node, say, served, shells };
}

/** Repeats a step until it fails. Returns the error. */
async function untilRefused(step: (key: string) => Promise<unknown>): Promise<unknown> {
  const repeat = async () => {
    for (let index = 0; index < 100; index += 1) await step(`key ${index}`);
  };
  return failureOf(repeat());
}

test.each([
  ["empty channel histories when its memory is full", "history", SMALL, {}],
  ["unmodified objects when its memory is full", "live", SMALL, {}],
  ["unmodified objects when it has too many objects", "live", {}, { maxObjects: 40 }],
] as const)("a node makes room for new objects by evicting %s", async (_, kind, limits, hostOptions) => {
  const { add, join, node, say, shells } = await start("viewed", limits, hostOptions);
  await add("changed");
  (await join("live", "changed", "ann")).leave();
  await join("history", "watched", "bob");
  const visit = async (key: string) => (await join(kind, key, "ann")).leave();
  expect(await untilRefused(visit)).toEqual({ resolved: undefined });
  await shells.run(1_500);
  for (let index = 0; index < 20; index += 1) await add(`cart ${index}`);
  await say("new room");
  expect(await add("changed")).toBe(2);
  expect(node.stats().objects.refusedStarts).toBe(0);
});

test("an object that clients only read stays in memory while its node has room", async () => {
  const { join, node, shells } = await start("room", SMALL);
  (await join("live", "viewed", "ann")).leave();
  await shells.run(10_000);
  expect(node.stats().objects.active).toBe(1);
});

test("message histories left behind by one user cannot fill a node's memory", async () => {
  const { add, join, say } = await start("left", SMALL);
  const error = await untilRefused(async (topic) => {
    const subscription = await join("history", topic, "ann");
    await say(topic).finally(subscription.leave);
  });
  expect(error).toMatchObject({ limit: "objectBytes", message: expect.stringContaining("one user") });
  await join("history", "lobby", "bob");
  await join("history", "lobby", "ann");
  await say("lobby");
  expect(await add("new")).toBe(1);
});

test("one user's in-memory objects may use at most about three quarters of a node's object memory", async () => {
  const { join, node } = await start("sole", SMALL);
  await untilRefused((key) => join("live", key, "guest"));
  expect(node.stats().objects.bytes).toBeGreaterThan(74_000);
  expect(node.stats().objects.bytes).toBeLessThan(77_000);
});

test("a single user's persisted objects may fill the whole memory limit", async () => {
  const { join, node } = await start("sole stored", SMALL, { store: memoryObjects() });
  expect(await untilRefused((key) => join("live", key, "guest"))).toMatchObject({ limit: "objectBytes" });
  expect(node.stats().objects.bytes).toBeGreaterThan(97_000);
  expect(node.stats().objects.bytes).toBeLessThan(102_000);
});

test("a user at the object memory quota can still subscribe to an object that is already running", async () => {
  const { add, join, served } = await start("running", SMALL);
  await add("running");
  expect(await untilRefused((key) => join("live", key, "guest"))).toMatchObject({ limit: "objectBytes" });
  await join("live", "running", "guest");
  expect(served).toContain("running");
});

test("a user whose message histories reach the memory quota does not block other users", async () => {
  const { add, join, node, say } = await start("growth", SMALL);
  for (let index = 0; node.stats().objects.bytes < 70_000; index += 1)
    await join("history", `key ${index}`, "guest");
  expect(await untilRefused(say)).toMatchObject({ message: expect.stringContaining("one user") });
  expect(node.stats().objects.bytes).toBeGreaterThan(84_000);
  await join("history", "lobby", "bob");
  await say("lobby");
  expect(await add("new")).toBe(1);
});

test("the objects that one user subscribes to cannot use up a node's objectBytes limit", async () => {
  const { add, join } = await start("open", SMALL);
  expect(await untilRefused((key) => join("live", key, "ann"))).toMatchObject({ limit: "objectBytes" });
  await join("live", "other", "bob");
  expect(await add("other")).toBe(1);
});

test.each([
  ["objectWatches", { objectWatches: 16 }, {}],
  ["maxObjects", {}, { maxObjects: 16 }],
])(
  "at a node's %s limit, the user with the most object subscriptions loses one to a new user",
  async (limit, limits, options) => {
    const { displaced, join, served, shells } = await start("guest", limits, options);
    await join("live", "first", "ann");
    for (let index = 0; index < 15; index += 1) await join("live", `key ${index}`, "guest");
    expect([served.size, displaced]).toEqual([16, []]);
    await join("live", "other", "bob");
    expect(displaced).toEqual(["key 14"]);
    expect(await failureOf(join("live", "key 14", "guest"))).toMatchObject({ limit });
    await shells.run(10_000);
    expect(served).toContain("other");
  },
);

test("evicting a client from a channel to admit another user does not count as an error", async () => {
  const { node, shells } = await start("logged", { objectWatches: 16 });
  const { app, connect, problems } = serveWithoutSockets(node);
  app.live("cart:*", Cart, { join: () => true, read: "items" });
  const [guest, bob] = [connect({ id: "guest" }), connect({ id: "bob" })];
  for (let index = 0; index <= 16; index += 1) {
    (index < 16 ? guest : bob).send("1", "1", `cart:${index}`, "phx_join", {});
    // The frame queue yields to the real event loop.
    await new Promise(setImmediate);
    await shells.run(100);
  }
  expect(guest.transport.takeEvents().at(-1)).toBe("phx_error");
  expect([problems, app.stats().errors]).toEqual([[expect.stringMatching(/another user.*objectWatches/)], 0]);
});

test("a user can reach the node's full subscription limit again after other users leave", async () => {
  const { join, shells } = await start("again", { objectWatches: 16 });
  for (let index = 0; index < 16; index += 1) await join("history", `key ${index}`, "guest");
  (await join("live", "other", "bob")).leave();
  await shells.run(15_000);
  expect(await failureOf(join("live", "last", "guest"))).not.toHaveProperty("limit");
});

test("in-memory objects that clients only read are kept until a new object needs their memory", async () => {
  const { add, join, node, shells } = await start("kept", SMALL);
  for (let index = 0; index < 45; index += 1) (await join("live", `key ${index}`, "guest")).leave();
  await shells.run(5_000);
  expect(node.stats().objects.active).toBe(45);
  for (let index = 0; index < 10; index += 1) await add(`cart ${index}`);
  await shells.run(1_000);
  const { active, bytes } = node.stats().objects;
  expect(active).toBeLessThan(55);
  expect(bytes).toBeGreaterThan(73_000);
  expect(bytes).toBeLessThanOrEqual(75_000);
});

test.each([
  ["unused since the move", false],
  ["read since the move", true],
])("unmodified objects can still be evicted after moving to another node (%s)", async (_, isRead) => {
  const shells = new Shells("handover");
  let draws = 0;
  const Deck = defineObject("deck", {
    state: () => ({ draw: draws++, cards: "x".repeat(5_000) }),
    idleMs: Number.POSITIVE_INFINITY,
    calls: { mark: (self) => (self.state.draw = -1) },
    reads: { draw: (state) => state.draw },
  });
  const first = await shells.start("a", { limits: SMALL });
  const host = first.host(Deck);
  const live = new LiveObjects({ ...feedParts(first, shells.clock), limits: { outboundBytes: 1e6 } });
  const keys = Array.from({ length: 9 }, (_, index) => `key ${index}`);
  for (const key of keys) {
    const target = { type: Deck, key, read: "draw", args: [], calls: [] };
    const viewer = live.subscribe(target, { owner, push() {}, refuse() {} });
    viewer.start();
    await shells.run(100);
    viewer.leave();
  }
  await shells.until(first.object(Deck, "key 0").mark());
  const second = await shells.start("b", { limits: SMALL });
  second.host(Deck);
  await shells.run(2_000);
  await shells.until(host.close());
  const read = (key: string) => shells.until(second.object(Deck, key).draw());
  expect(await read("key 1")).toBe(1);
  await shells.until(second.object(Deck, "key 1").mark());
  if (isRead) for (const key of keys) await read(key);
  await shells.run(2_000);
  for (let index = 0; index < 9; index += 1) await shells.until(second.object(Deck, `new ${index}`).mark());
  expect([await read("key 0"), await read("key 1")]).toEqual([-1, -1]);
});

test("expired message histories no longer count against a user's memory quota", async () => {
  const { join, say, shells } = await start("expired bytes", SMALL);
  const sayAndLeave = async (topic: string, userId: string) => {
    const subscription = await join("history", topic, userId);
    await say(topic).finally(subscription.leave);
  };
  await join("history", "lobby", "ann");
  for (let index = 0; index < 6; index += 1) await sayAndLeave(`old ${index}`, "ann");
  await shells.run(301_000);
  expect(await untilRefused((topic) => sayAndLeave(topic, "bob"))).toMatchObject({ limit: "objectBytes" });
  expect(await failureOf(sayAndLeave("new", "ann"))).toEqual({ resolved: undefined });
});

test("an unchanged in-memory object is not evicted while it has an alarm scheduled", async () => {
  const { node, shells } = await start("alarm", {});
  let rings = 0;
  const Bell = defineObject("bell", {
    state: () => 0,
    calls: { set: (self) => self.alarm(10_000) },
    reads: { value: (state) => state },
    onAlarm: () => {
      rings += 1;
    },
  });
  node.host(Bell, { maxObjects: 1 });
  const live = new LiveObjects({ ...feedParts(node, shells.clock), limits: { outboundBytes: 1e6 } });
  const target = { type: Bell, key: "first", read: "value", args: [], calls: [] };
  const viewer = live.subscribe(target, { owner, push() {}, refuse() {} });
  viewer.start();
  await shells.run(100);
  await shells.until(node.object(Bell, "first").set());
  viewer.leave();
  await shells.run(2_000);
  const second = await shells.until(failureOf(node.object(Bell, "second").set()));
  await shells.run(15_000);
  expect([second, rings]).toMatchObject([{ limit: "maxObjects" }, 1]);
});
