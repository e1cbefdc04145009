import { expect, test } from "vitest";
import { Shells } from "../../../support/clusters/shells.ts";

const NAMES = Array.from({ length: 3_000 }, (_, index) => `user-${index}`);

/** A node with many names, and a second bus server behind a link that needs seconds to transfer them. */
async function behindSlowLink() {
  const shells = new Shells("slow link");
  const link = shells.network.linkServers("hub", "leaf", { delayMs: 50, bytesPerSecond: 50_000 });
  const hub = await shells.start("hub", { bus: shells.network.bus("hub", { serverId: "hub" }) });
  const holder = hub.spawn();
  return { shells, link, hub, holder, bus: shells.network.bus("edge", { serverId: "leaf" }) };
}

test("a starting node waits for a peer's registered names through a network stall", async () => {
  const { bus, holder, hub, link, shells } = await behindSlowLink();
  await shells.until(Promise.all(NAMES.map((name) => hub.names.register(name, holder))));
  const counted = shells.begin("edge", { bus }).then((edge) => edge.names.count());
  await shells.run(700);
  const resume = link.stall();
  await shells.run(5_000);
  resume();
  expect(await shells.until(counted)).toBe(NAMES.length);
});

test("joining a namespace waits for a peer's registered names through a network stall", async () => {
  const { bus, holder, hub, link, shells } = await behindSlowLink();
  const edge = await shells.start("edge", { bus });
  const { names } = await shells.until(hub.scope("users"));
  await shells.until(Promise.all(NAMES.map((name) => names.register(name, holder))));
  const counted = edge.scope("users", { timeoutMs: 30_000 }).then((scope) => scope.names.count());
  await shells.run(700);
  const resume = link.stall();
  await shells.run(5_000);
  resume();
  expect(await shells.until(counted)).toBe(NAMES.length);
});

/** Two nodes whose sockets can stall, as they do when their server hangs. */
async function onStallingServer() {
  const shells = new Shells("stalled server");
  const start = (name: string) =>
    shells.start(name, { bus: shells.network.bus(name, { bytesPerSecond: 1e9 }) });
  const first = await start("a");
  await start("b");
  const downs = () => first.stats().cluster["membership.downSilent"];
  await shells.run(2_000);
  return { shells, downs };
}

test.each([
  ["keeps its peer", 9_900, 0],
  ["declares its peer down", 12_500, 1],
])("a node %s when the bus server stalls for %i ms", async (_label, stallMs, expected) => {
  const { downs, shells } = await onStallingServer();
  const resumes = ["a", "b"].map((name) => shells.network.stall(name));
  await shells.run(stallMs);
  for (const resume of resumes) resume();
  await shells.run(5_000);
  expect(downs()).toBe(expected);
});

test("a peer that hangs while the bus server still replies is down after the heartbeat timeout", async () => {
  const { downs, shells } = await onStallingServer();
  shells.network.partition([["b"]], { blackHole: true });
  await shells.run(8_100);
  expect(downs()).toBe(1);
});

test("after a bus stall ends in a reconnect, a hung peer is still detected", async () => {
  const { downs, shells } = await onStallingServer();
  const resume = shells.network.stall("a");
  await shells.run(6_000);
  shells.network.disconnect("a");
  resume();
  shells.network.reconnect("a");
  await shells.run(10_000);
  expect(downs()).toBe(0);
  shells.network.partition([["b"]], { blackHole: true });
  await shells.run(8_100);
  expect(downs()).toBe(1);
});

test("a second stall of the bus server is tolerated like the first", async () => {
  const { downs, shells } = await onStallingServer();
  for (let stalls = 0; stalls < 2; stalls += 1) {
    const resumes = ["a", "b"].map((name) => shells.network.stall(name));
    await shells.run(9_900);
    for (const resume of resumes) resume();
    await shells.run(5_000);
  }
  expect(downs()).toBe(0);
});
