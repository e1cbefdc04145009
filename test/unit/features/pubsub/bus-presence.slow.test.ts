import { setImmediate } from "node:timers/promises";
import { describe, expect, test, vi } from "vitest";
import { PresenceReplica } from "../../../../src/features/pubsub/bus/presence-replica.ts";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  LimitExceededError,
  type NodeOptions,
  NotLoadedError,
  type Presence,
  TimeoutError,
} from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { collectGarbage } from "../../../support/memory/heap.ts";

const presenceOf = (node: ClusterNode): Presence => createPresence(createPubSub(node, { routing: "bus" }));
const keysOf = (presence: Presence, topic = "room"): string[] => Object.keys(presence.list(topic)).sort();

async function setUp(seed: string, options: Partial<NodeOptions> = {}) {
  const shells = new Shells(seed);
  const [a, b, c] = [await shells.start("a", options), await shells.start("b"), await shells.start("c")];
  const [onA, onB, onC] = [presenceOf(a), presenceOf(b), presenceOf(c)];
  await shells.run(50);
  return { shells, a, b, c, onA, onB, onC };
}

describe("a node that does not hold a topic", () => {
  test("stores nothing and receives nothing of other nodes' presences", async () => {
    const { shells, a, b, c, onA, onB } = await setUp("idle");
    const before = c.stats();
    for (let user = 0; user < 500; user += 1) {
      onA.track(a.spawn(), `user:${user}`, "phone");
      onB.track(b.spawn(), `user:${user}`, "laptop");
    }
    await shells.run(500);
    expect(keysOf(onA, "user:499")).toEqual(["laptop", "phone"]);
    expect(c.stats().tableBytes).toBe(before.tableBytes);
    expect(c.stats().frames.received - before.frames.received).toBeLessThan(10);
  });

  test("throws from list() and getByKey(), also while its first watch is loading", async () => {
    const { shells, a, onA, onC } = await setUp("not loaded");
    onA.track(a.spawn(), "room", "ann");
    await shells.run(20);
    expect(() => onC.list("room")).toThrow(NotLoadedError);
    expect(() => onC.getByKey("room", "ann")).toThrow(/presence\.fetch/);
    const watch = onC.watch("room");
    expect(() => onC.list("room")).toThrow(NotLoadedError);
    expect((await shells.until(watch.next())).value).toEqual({ kind: "state", presences: onA.list("room") });
    expect(keysOf(onC)).toEqual(["ann"]);
    await watch.return();
    expect(() => onC.list("room")).toThrow(NotLoadedError);
  });

  test("frees all memory and subscriptions when it stops tracking and watching", async () => {
    const { shells, a, b, onA, onB } = await setUp("freed");
    onB.track(b.spawn(), "room", "bob");
    await shells.run(20);
    const before = [a.stats().tableBytes, shells.network.subscriptions];
    const process = a.spawn();
    onA.track(process, "room", "ann");
    const watch = onA.watch("room");
    await shells.until(watch.next());
    expect(a.stats().tableBytes).toBeGreaterThan(before[0] as number);
    process.exit();
    await watch.return();
    await shells.run(20);
    expect([a.stats().tableBytes, shells.network.subscriptions]).toEqual(before);
    expect(keysOf(onB)).toEqual(["bob"]);
  });
});

describe("fetch()", () => {
  test.each(["table", "bus"] as const)(
    "returns the presences of all nodes with routing %s",
    async (routing) => {
      const shells = new Shells("fetch");
      const nodes = await shells.startAll("a", "b", "c");
      const [onA, onB, onC] = nodes.map((node) =>
        createPresence(createPubSub(node, { routing })),
      ) as Presence[];
      const ann = onA?.track(nodes[0].spawn(), "room", "ann");
      const bob = onB?.track(nodes[1].spawn(), "room", "bob");
      await shells.run(20);
      const before = nodes[2].stats().tableBytes;
      const fetched = await shells.until(Promise.all([onC?.fetch("room"), onC?.fetch("empty")]));
      expect(fetched).toEqual([{ ann: { metas: [ann] }, bob: { metas: [bob] } }, {}]);
      await shells.run(20);
      expect(nodes[2].stats().tableBytes).toBe(before);
      await expect(onC?.fetch("")).rejects.toThrow(/topic/);
      await expect(onC?.fetch("room", { signal: AbortSignal.abort(new Error("no")) })).rejects.toThrow("no");
    },
  );

  test("blames no other node while its own node is disconnected", async () => {
    const { shells, onC } = await setUp("disconnected");
    shells.network.disconnect("c");
    const error = await shells.until(onC.fetch("room", { timeoutMs: 500 }).catch((thrown) => thrown));
    expect([error.lagging, error.message]).toEqual([[], expect.stringContaining("not connected")]);
    shells.network.reconnect("c");
  });

  test("asks again if its request was lost", async () => {
    const { shells, a, onA, onC } = await setUp("lost request");
    onA.track(a.spawn(), "room", "ann");
    await shells.run(20);
    const heal = shells.network.deafen("c", "a");
    const fetched = onC.fetch("room");
    await shells.run(50);
    heal();
    expect(Object.keys(await shells.until(fetched))).toEqual(["ann"]);
  });

  test("names a hanging node when it times out, and waits for it until it is down", async () => {
    const { shells, a, b, c, onA, onC } = await setUp("hanging");
    onA.track(a.spawn(), "room", "ann");
    await shells.run(20);
    const heal = shells.network.cut([["b"], ["a", "c"]], { blackHole: true });
    const error = await shells.until(onC.fetch("room", { timeoutMs: 500 }).catch((thrown) => thrown));
    expect(error).toBeInstanceOf(TimeoutError);
    expect(error.lagging).toEqual([b.id]);
    const isUp = () => c.nodes().some(({ id }) => id === b.id);
    // A watch begins once the node is suspected.
    await shells.until(onC.watch("hall").next());
    expect(isUp()).toBe(true);
    const partial = onC.fetch("hall", { timeoutMs: 500 }).catch((thrown) => thrown);
    expect(await shells.until(partial)).toBeInstanceOf(TimeoutError);
    expect(Object.keys(await shells.until(onC.fetch("room")))).toEqual(["ann"]);
    expect(isUp()).toBe(false);
    heal();
  });
});

describe("lost messages", () => {
  async function afterLoss(lossMs: number, change: (parts: Awaited<ReturnType<typeof setUp>>) => () => void) {
    const parts = await setUp(`loss of ${lossMs} ms`);
    const lose = change(parts);
    await parts.shells.run(10_000);
    const heal = parts.shells.network.cut([["a"], ["b", "c"]], { blackHole: true });
    lose();
    await parts.shells.run(lossMs);
    heal();
    return parts;
  }

  // No node notices the first loss. The second makes nodes suspect each other, and the third takes them down.
  const LOSSES = [100, 6_000, 20_000];

  test.each(LOSSES)(
    "two nodes that began to track a topic in a loss of %i ms find each other",
    async (ms) => {
      const { shells, onA, onB } = await afterLoss(ms, (parts) => () => {
        parts.onA.track(parts.a.spawn(), "room", "ann");
        parts.onB.track(parts.b.spawn(), "room", "bob");
      });
      await shells.eventually(() => keysOf(onA).length === 2 && keysOf(onB).length === 2, 3_000);
    },
  );

  test.each(LOSSES)("a node's last presence that left in a loss of %i ms disappears", async (ms) => {
    const { shells, onB } = await afterLoss(ms, (parts) => {
      const process = parts.a.spawn();
      parts.onA.track(process, "room", "ann");
      parts.onB.track(parts.b.spawn(), "room", "bob");
      return () => process.exit();
    });
    await shells.eventually(() => keysOf(onB).join() === "bob", 3_000);
  });

  test.each(LOSSES)("a watch that began in a loss of %i ms gets the presences", async (ms) => {
    const { shells, onB } = await afterLoss(ms, (parts) => {
      parts.onA.track(parts.a.spawn(), "room", "ann");
      return () => void parts.onB.watch("room");
    });
    await shells.run(3_000);
    expect(keysOf(onB)).toEqual(["ann"]);
  });

  test("a gap is repaired as soon as the next change shows it", async () => {
    const { shells, a, onA, onB } = await afterLoss(10, (parts) => {
      parts.onA.track(parts.a.spawn(), "room", "ann");
      parts.onB.watch("room");
      return () => void parts.onA.track(parts.a.spawn(), "room", "lost");
    });
    onA.track(a.spawn(), "room", "next");
    await shells.run(20);
    expect(keysOf(onB)).toEqual(["ann", "lost", "next"]);
  });

  test("presences converge after all nodes have reconnected", async () => {
    const { shells, a, b, onA, onB } = await setUp("restart of the bus");
    const leaving = a.spawn();
    onA.track(leaving, "room", "leaving");
    onB.track(b.spawn(), "room", "bob");
    await shells.run(10_000);
    for (const name of ["a", "b", "c"]) shells.network.disconnect(name);
    leaving.exit();
    onA.track(a.spawn(), "room", "ann");
    for (const name of ["a", "b", "c"]) {
      await shells.run(200);
      shells.network.reconnect(name);
    }
    await shells.run(100);
    expect([keysOf(onA), keysOf(onB)]).toEqual([
      ["ann", "bob"],
      ["ann", "bob"],
    ]);
  });
});

describe("size", () => {
  test("a large room and large metadata cross a bus with a small payload limit", async () => {
    const { shells, a, onA, onB } = await setUp("large");
    shells.network.maxPayload = 2_048;
    for (let user = 0; user < 2_500; user += 1) onA.track(a.spawn(), "room", `user ${user}`);
    onA.track(a.spawn(), "room", "large", { text: "x".repeat(7_000) });
    await shells.run(100);
    expect(await shells.until(onB.fetch("room"))).toEqual(onA.list("room"));
  });

  test("a repair of a large room reports only what has changed", async () => {
    const { shells, a, onA, onB } = await setUp("large repair");
    const processes = Array.from({ length: 2_500 }, () => a.spawn());
    for (const [user, process] of processes.entries()) onA.track(process, "room", `user ${user}`);
    const watch = onB.watch("room");
    await shells.until(watch.next());
    const heal = shells.network.deafen("a", "b");
    processes[7]?.exit();
    await shells.run(10);
    heal();
    const { value } = await shells.until(watch.next());
    expect(value?.kind === "diff" && [value.joins, Object.keys(value.leaves)]).toEqual([{}, ["user 7"]]);
  });

  test("track(), watch() and fetch() are refused beyond limits.tableBytes", async () => {
    const { a, onA } = await setUp("full", { limits: { tableBytes: 1024 * 1024 } });
    const process = a.spawn();
    expect(() => {
      for (let user = 0; user < 10_000; user += 1) onA.track(process, `user:${user}`, "key");
    }).toThrow(/limits\.tableBytes/);
    const topic = "x".repeat(400);
    expect(() => onA.watch(topic)).toThrow(LimitExceededError);
    await expect(onA.fetch(topic)).rejects.toThrow(LimitExceededError);
  });

  test("presences that come and go while the bus is away take no memory", async () => {
    const { shells, a, onA } = await setUp("churn");
    shells.network.disconnect("a");
    const before = a.stats().tableBytes;
    for (let user = 0; user < 100; user += 1) {
      const process = a.spawn();
      onA.track(process, `user:${user}`, "key");
      process.exit();
    }
    expect(a.stats().tableBytes).toBe(before);
    shells.network.reconnect("a");
  });
});

test("presences that all end at once are freed", async () => {
  const { shells, a, onA } = await setUp("freed");
  const announced = vi.spyOn(PresenceReplica.prototype, "announce");
  const process = a.spawn();
  for (let user = 0; user < 100; user += 1) onA.track(process, `user:${user}`, "phone");
  await shells.run(2_000);
  const topics = announced.mock.calls.map(([topic]) => new WeakRef(topic));
  announced.mockClear();
  announced.mockRestore();
  process.exit();
  await shells.run(2_000);
  await setImmediate();
  collectGarbage();
  expect(topics).not.toEqual([]);
  expect(topics.filter((topic) => topic.deref()).length).toBe(0);
});
