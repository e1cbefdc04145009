import { describe, expect, test } from "vitest";
import { createPubSub, InvalidArgumentError } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { pubsubOf, range, setUp } from "./bus-topics-fixture.ts";

describe("topics that the bus routes", () => {
  test("a node without subscribers stores and receives nothing", async () => {
    const { shells, b, c, onA, onB, got, note } = await setUp("idle");
    const before = c.stats();
    for (const user of range(5_000)) onB.subscribe(`user:${user}`, note);
    await shells.until(b.settled());
    for (const user of range(5_000)) onA.broadcast(`user:${user}`, user);
    await shells.run(200);
    expect(got).toEqual(range(5_000));
    expect(c.stats().tableBytes).toBe(before.tableBytes);
    expect(c.stats().frames.received - before.frames.received).toBeLessThan(10);
  });

  test("topics that look like wildcards or like each other's encoding stay apart", async () => {
    const { shells, b, onA, onB, got } = await setUp("wildcards");
    const topics = [
      "*",
      ">",
      "a.b",
      "a.*",
      "a",
      "a b",
      "=YS5i",
      "YS5i",
      "~a",
      "=all",
      "\r\n",
      "é",
      "e\u0301",
      "a\n",
    ];
    for (const topic of topics) onB.subscribe(topic, (message) => void got.push([topic, message]));
    await shells.until(b.settled());
    for (const topic of topics) onA.broadcast(topic, topic);
    await shells.run(20);
    expect(got).toEqual(topics.map((topic) => [topic, topic]));
  });

  test("a burst keeps its order across topics and direct broadcasts", async () => {
    const { shells, b, onA, onB, got, note } = await setUp("burst");
    const process = b.spawn(note);
    for (const topic of ["x", "y"]) onB.subscribe(topic, process);
    await shells.until(b.settled());
    for (const n of range(6_000)) {
      if (n % 7 === 0) onA.directBroadcast(b.id, "x", n);
      else onA.broadcast(n % 5 === 0 ? "y" : "x", n);
    }
    await shells.run(200);
    expect(got).toEqual(range(6_000));
  });

  test("stop() sends the messages that are still queued", async () => {
    const { shells, a, b, onA, onB, got, note } = await setUp("stop");
    const process = b.spawn(note);
    for (const topic of ["0", "1"]) onB.subscribe(topic, process);
    await shells.until(b.settled());
    for (const n of range(3_000)) onA.broadcast(String(n % 2), n);
    await shells.until(a.stop());
    await shells.run(20);
    expect(got).toEqual(range(3_000));
  });
});

describe("an outage", () => {
  test("a reconnect of the sender neither loses nor repeats messages", async () => {
    const { shells, a, b, onA, onB, got, note } = await setUp("sender reconnects");
    onB.subscribe("x", note);
    await shells.until(b.settled());
    onA.broadcast("x", 0);
    await shells.run(10);
    shells.network.disconnectUnnoticed("a");
    onA.broadcast("x", 1);
    shells.network.noticeDrop("a");
    onA.broadcast("x", 2);
    const flushed = a.flushed();
    await shells.run(100);
    shells.network.reconnect("a");
    await shells.until(flushed);
    expect(a.stats().outbound.queuedBytes).toBe(0);
    await shells.run(20);
    expect(got).toEqual([0, 1, 2]);
  });

  test("broadcasts are refused beyond limits.outboundBytes, until the node continues alone", async () => {
    const { shells, a, onA, got, note } = await setUp("full", { limits: { outboundBytes: 1024 * 1024 } });
    onA.subscribe("x", note);
    shells.network.disconnect("a");
    const text = "x".repeat(100_000);
    for (const _ of range(10)) onA.broadcast("x", text);
    expect(() => onA.broadcast("x", text)).toThrow(/not connected.*limits\.outboundBytes/);
    await shells.eventually(() => a.nodes().length === 1);
    expect(a.stats().messages.undelivered).toBe(10);
    for (const _ of range(20)) onA.broadcast("x", text);
    await shells.until(a.settled());
    await shells.run(10);
    expect(got).toHaveLength(30);
    shells.network.reconnect("a");
  });

  test("a node sends again after an outage in which it was alone", async () => {
    const { shells, a, b, onA, onB, got, note } = await setUp("long outage");
    onB.subscribe("x", note);
    shells.network.disconnect("a");
    await shells.eventually(() => a.nodes().length === 1);
    shells.network.reconnect("a");
    await shells.eventually(() => a.nodes().length === 3 && b.nodes().length === 3);
    onA.broadcast("x", 1);
    await shells.until(a.flushed());
    await shells.run(10);
    expect(got).toEqual([1]);
  });

  test("a message that is larger than the bus accepts is refused", async () => {
    const { shells, onA } = await setUp("large");
    shells.network.maxPayload = 4_096;
    expect(() => onA.broadcast("x", "x".repeat(5_000))).toThrow(/too large for the bus/);
  });
});

describe("different routings", () => {
  const BOTH_ORDERS = [
    ["table", "bus"],
    ["bus", "table"],
  ] as const;

  test.each(BOTH_ORDERS)(
    "an unused pub-sub with routing %s keeps out %s, until its node stops",
    async (first, second) => {
      const shells = new Shells("mismatch");
      const [a, b] = await shells.startAll("a", "b");
      createPubSub(a, { name: "users", routing: first });
      createPubSub(b, { name: "other", routing: second });
      await shells.until(a.settled());
      const c = await shells.start("c");
      for (const node of [b, c])
        expect(() => createPubSub(node, { name: "users", routing: second })).toThrow(
          `has routing "${first}" on the node ${a.id}`,
        );
      createPubSub(b, { name: "users", routing: first });
      await shells.until(Promise.all([a.stop(), b.stop()]));
      await shells.run(100);
      createPubSub(c, { name: "users", routing: second });
      await shells.run(3_000);
      expect(shells.problems).toEqual([]);
    },
  );

  test.each(BOTH_ORDERS)(
    "if nodes open %s and %s together, the routing of the oldest node stands",
    async (first, second) => {
      const shells = new Shells("together");
      const [oldest, other, youngest] = await shells.startAll("z", "b", "a");
      createPubSub(other, { routing: second });
      for (const node of [oldest, youngest]) createPubSub(node, { routing: first });
      expect(await shells.until(other.closed, 1_500)).toMatchObject({
        kind: "mismatch",
        error: { path: "routing" },
      });
      await shells.run(3_000);
      expect(oldest.nodes().map(({ name }) => name)).toEqual(["a", "z"]);
    },
  );

  test.each(BOTH_ORDERS)("after a split with %s and %s, the younger node stops", async (first, second) => {
    const shells = new Shells("split");
    const [a, b] = await shells.startAll("a", "b");
    shells.network.partition([["a"], ["b"]]);
    createPubSub(a, { routing: first });
    createPubSub(b, { routing: second });
    await shells.run(15_000);
    shells.network.heal();
    expect(await shells.until(b.closed, 5_000)).toMatchObject({ kind: "mismatch" });
    await shells.run(3_000);
    createPubSub(a, { routing: first }).broadcast("still", "running");
  });

  async function withManyPubSubs(count: number) {
    const shells = new Shells("many");
    const [a, b] = await shells.startAll("a", "b");
    for (const node of [a, b]) for (const index of range(count)) createPubSub(node, { name: `n${index}` });
    await shells.run(100);
    return { shells, a, b };
  }

  test("a node may have a pub-sub for each of thousands of tenants, which adds no traffic", async () => {
    const [few, many] = [await withManyPubSubs(100), await withManyPubSubs(3_000)];
    expect(many.a.stats().frames.bytesReceived).toBeLessThan(1.1 * few.a.stats().frames.bytesReceived);
  });

  test.each(BOTH_ORDERS)("among many pub-subs, a subscriber with %s keeps out %s", async (first, second) => {
    const { shells, a, b } = await withManyPubSubs(100);
    createPubSub(a, { routing: first }).subscribe("news", () => undefined);
    await shells.until(a.settled());
    await shells.run(100);
    expect(() => createPubSub(b, { routing: second })).toThrow(`has routing "${first}" on the node ${a.id}`);
    createPubSub(b, { routing: first });
    await shells.run(3_000);
    expect(a.nodes()).toHaveLength(2);
  });

  test.each(BOTH_ORDERS)(
    "among many pub-subs, an older node's %s stands against %s",
    async (first, second) => {
      const { shells, a, b } = await withManyPubSubs(100);
      createPubSub(a, { routing: first });
      createPubSub(b, { routing: second });
      expect(await shells.until(b.closed, 2_500)).toMatchObject({ kind: "mismatch" });
      await shells.run(3_000);
      createPubSub(a, { routing: first }).broadcast("still", "running");
    },
  );

  test("one node cannot give a name two routings, or an unknown one", async () => {
    const a = await new Shells("one node").start("a");
    pubsubOf(a);
    expect(() => createPubSub(a)).toThrow(/already has routing "bus"/);
    expect(() => createPubSub(a, { name: "x", routing: "nats" as never })).toThrow(InvalidArgumentError);
  });
});
