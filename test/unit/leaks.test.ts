import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { expect, onTestFinished, test } from "vitest";
import { partsOf } from "../../src/api/running-node.ts";
import { createPubSub, defineObject } from "../../src/index.ts";
import type { GaugeReader } from "../../src/kernel/telemetry/gauges.ts";
import { Shells } from "../support/clusters/shells.ts";
import { LeakCheck } from "../support/memory/leaks.ts";

/** Starts a node with a second leak check. Each test must undo its leak before the standard check runs. */
async function setUp() {
  const check = new LeakCheck();
  subscribe("rollcall:gauges", check.onEvent);
  onTestFinished(() => void unsubscribe("rollcall:gauges", check.onEvent));
  const shells = new Shells("leaks");
  const node = await shells.start("a");
  return { node, shells, core: partsOf(node).core, leaks: () => check.leaks([], 0) };
}

test("the leak check reports a node's memory counter that differs from the recomputed size of its data", async () => {
  const { core, leaks, node, shells } = await setUp();
  await shells.until(node.names.register("name", node.spawn()));
  expect(await leaks()).toEqual([]);
  const { tables } = core.machine.budgets;
  tables.take(1);
  const found = await leaks();
  tables.release(1);
  expect(found).toEqual([
    `node ${node.id}: tableBytes is ${tables.used + 1}, but a recount gives ${tables.used}`,
  ]);
});

test("the leak check reports bytes that a stopped node has not released", async () => {
  const { core, leaks, node, shells } = await setUp();
  core.memory.inbound.take(7);
  await shells.until(node.stop());
  const found = await leaks();
  core.memory.inbound.release(7);
  expect(found).toEqual([`node ${node.id}: inboundBytes is 7 after the stop`]);
});

test("the leak check detects a wrong memory counter even if shutdown resets it", async () => {
  const check = new LeakCheck();
  const owner = { counted: 1 };
  check.onEvent({ kind: "started", owner, name: "app" });
  const read: GaugeReader = (gauges) => gauges.counts({ items: owner.counted });
  check.onEvent({ kind: "part", owner, read });
  check.onEvent({ kind: "stopping", owner });
  owner.counted = 0;
  check.onEvent({ kind: "stopped", owner });
  expect(await check.leaks([], 0)).toEqual(["app: items is 1, but a recount gives 0"]);
});

test("a stopping node aborts a durable object that is still running its onStart hook", async () => {
  const { node, shells } = await setUp();
  const signals: AbortSignal[] = [];
  const Slow = defineObject("slow", {
    state: () => 0,
    onStart: (self) => new Promise<void>(() => signals.push(self.signal)),
    calls: { get: (self) => self.state },
  });
  node.host(Slow);
  const outcome = node
    .object(Slow, "key")
    .get()
    .catch(({ code }) => code);
  await shells.eventually(() => signals.length > 0);
  await shells.until(node.stop());
  expect(await shells.until(outcome)).toBe("NO_SUCH_PROCESS");
  expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
});

test("a broadcast delivered twice to one process leaks no memory", async () => {
  const { node, shells } = await setUp();
  const finishes: (() => void)[] = [];
  const process = node.spawn(() => new Promise<void>((resolve) => finishes.push(resolve)), {
    concurrency: 2,
  });
  const pubsub = createPubSub(node);
  pubsub.subscribe("topic", process);
  pubsub.subscribe("topic", process);
  pubsub.broadcast("topic", "hello");
  await shells.eventually(() => finishes.length === 2);
  for (const finish of finishes) finish();
  await shells.run(10);
  expect(node.stats().inboundBytes).toBe(0);
});

test("messages buffered during a disconnect and a handshake are freed after delivery", async () => {
  const { leaks, node, shells } = await setUp();
  const sender = await shells.start("b", { failureDetection: { busGraceMs: 120_000 } });
  const received: unknown[] = [];
  const { pid } = node.spawn((message) => void received.push(message));
  await shells.run(1_000);
  shells.network.disconnectUnnoticed("b");
  sender.send(pid, "unconfirmed");
  await shells.run(10);
  shells.network.noticeDrop("b");
  sender.send(pid, "queued");
  await shells.run(12_000);
  expect(node.nodes()).toHaveLength(1);
  expect(await leaks()).toEqual([]);
  shells.network.reconnect("b");
  await shells.eventually(() => received.length === 2);
  expect(received).toEqual(["unconfirmed", "queued"]);
  expect(await leaks()).toEqual([]);
});

test("messages buffered for a node are freed when that node goes down", async () => {
  const { core, leaks, node, shells } = await setUp();
  const { pid } = (await shells.start("b")).spawn();
  shells.network.disconnect("a");
  node.send(pid, "queued");
  await shells.run(10);
  expect(core.outbox.queuedBytes).toBeGreaterThan(0);
  await shells.run(12_000);
  expect(node.nodes()).toHaveLength(1);
  expect(await leaks()).toEqual([]);
});
