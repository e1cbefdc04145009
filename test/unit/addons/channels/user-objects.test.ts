import { expect, test } from "vitest";
import { History } from "../../../../src/addons/channels/history/history.ts";
import { LiveObjects } from "../../../../src/addons/channels/live/live-objects.ts";
import { defineObject } from "../../../../src/features/objects/define.ts";
import type { HostOptions } from "../../../../src/features/objects/types.ts";
import type { NodeOptions } from "../../../../src/node/options.ts";
import { Shells } from "../../../support/shells.ts";
import { failureOf } from "../../features/objects/cluster.ts";
import { feedParts, owner } from "./feed-parts.ts";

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
  const join = async (kind: "history" | "live", key: string, userId: string) => {
    const subscriber = { owner: { ...owner, userId }, push() {}, refuse() {} };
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
  return { add, join, node, say, shells };
}

/** Repeats a step until it fails. Returns the error. */
async function untilRefused(step: (key: string) => Promise<unknown>): Promise<unknown> {
  const repeat = async () => {
    for (let index = 0; index < 100; index += 1) await step(`key ${index}`);
  };
  return failureOf(repeat());
}

test.each([
  ["empty histories at objectBytes", "history", SMALL, {}],
  ["viewed objects at objectBytes", "live", SMALL, {}],
  ["viewed objects at maxObjects", "live", {}, { maxObjects: 40 }],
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

test("viewed objects stay while the node has room", async () => {
  const { join, node, shells } = await start("room", SMALL);
  (await join("live", "viewed", "ann")).leave();
  await shells.run(10_000);
  expect(node.stats().objects.active).toBe(1);
});

test("a nearly full node refuses the user whose left histories fill it, and serves others", async () => {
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

test.each([
  ["objectBytes", SMALL, {}],
  ["objectWatches", { objectWatches: 16 }, {}],
  ["maxObjects", {}, { maxObjects: 16 }],
])("one user's open live objects cannot use up %s", async (limit, limits, hostOptions) => {
  const { add, join } = await start("open", limits, hostOptions);
  expect(await untilRefused((key) => join("live", key, "ann"))).toMatchObject({ limit });
  await join("live", "other", "bob");
  expect(await add("other")).toBe(1);
});

test("objects stop counting against a user some time after the user has left them", async () => {
  const { add, join, shells } = await start("expiry", { objectWatches: 16 });
  for (const key of ["a", "b", "c"]) (await join("live", key, "ann")).leave();
  for (let index = 0; index < 14; index += 1) await join("live", `key ${index}`, `user ${index}`);
  expect(await failureOf(join("live", "d", "ann"))).toMatchObject({ limit: "objectWatches" });
  await shells.run(300_000);
  await join("live", "d", "ann");
  expect(await add("d")).toBe(1);
});

test("the messages of expired histories stop counting against a user who stays in another topic", async () => {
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

test("a viewed object without a store is not evicted while it has an alarm", async () => {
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
