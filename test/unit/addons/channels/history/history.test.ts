import { expect, test } from "vitest";
import { Appender } from "../../../../../src/addons/channels/history/appender.ts";
import { History, type HistoryParts } from "../../../../../src/addons/channels/history/history.ts";
import { defineLog } from "../../../../../src/addons/channels/history/log.ts";
import type { ClusterNode } from "../../../../../src/api/cluster-node.ts";
import { partsOf } from "../../../../../src/api/running-node.ts";
import { exposeGauges } from "../../../../../src/kernel/telemetry/gauges.ts";
import { loseFrame } from "../../../../support/network/lose-frame.ts";
import { failureOf, startCluster } from "../../../features/objects/cluster.ts";
import { feedParts, owner } from "../feed-parts.ts";

const HOUR_MS = 3_600_000;

async function start(seed: string, given: Partial<HistoryParts["limits"]> = {}) {
  const { nodes, shells, store } = await startCluster(seed, "a");
  const [node] = nodes;
  const limits = { historyBytes: 262_144, historyMs: 5_000, historyQueueBytes: 16_777_216, ...given };
  let tags = 0;
  const open = (node: ClusterNode) =>
    new History({
      ...feedParts(node, shells.clock),
      name: "test",
      store,
      limits,
      random: () => `t${tags++}`,
    });
  const history = open(node);
  // No channel server runs here, so register the history's gauges with the leak check directly.
  exposeGauges(partsOf(node).core, (gauges) => history.appender.readGauges(gauges));
  const say = (n: number, text = "") => history.append("room", "said", JSON.stringify({ n, text }));
  /** Joins the channel. Returns the message numbers or resets that arrive, and the last cursor. */
  const visit = async (since?: unknown, options?: Parameters<History["subscribe"]>[3]) => {
    const got: unknown[] = [];
    let cursor = since;
    const subscription = history.subscribe(
      "room",
      since,
      {
        owner,
        push(event, json) {
          const { _cursor, n } = JSON.parse(json);
          got.push(n ?? event);
          cursor = _cursor;
        },
      },
      options,
    );
    await shells.until(Promise.resolve(subscription.ready));
    subscription.start();
    subscription.leave();
    return { got, cursor };
  };
  const isStored = async () => {
    const shards = await shells.until(store.dueShards("rollcall.history.test", Number.MAX_SAFE_INTEGER));
    return shards.length > 0;
  };
  return { history, isStored, node, open, say, shells, store, visit };
}

test("a channel history drops its oldest messages beyond historyBytes", async () => {
  const { say, shells, visit } = await start("bytes", { historyBytes: 1_000 });
  const cursors = [];
  for (let n = 0; n < 5; n += 1) {
    cursors.push((await visit()).cursor);
    await shells.until(say(n, "x".repeat(280)));
  }
  expect((await visit(cursors[1])).got).toEqual(["reset"]);
  expect((await visit(cursors[2])).got).toEqual([2, 3, 4]);
});

test("a channel history drops messages older than historyMs", async () => {
  const { say, shells, visit } = await start("age");
  const cursors = [];
  for (let n = 0; n < 3; n += 1) {
    cursors.push((await visit()).cursor);
    await shells.run(3_000);
    await shells.until(say(n));
  }
  expect((await visit(cursors[0])).got).toEqual(["reset"]);
  expect((await visit(cursors[1])).got).toEqual([1, 2]);
});

test("a channel history of several pages is replayed completely", async () => {
  const { say, shells, visit } = await start("pages", { historyBytes: 2_000_000 });
  const { cursor } = await visit();
  const numbers = Array.from({ length: 20 }, (_, n) => n);
  await shells.until(Promise.all(numbers.map((n) => say(n, "x".repeat(60_000)))));
  expect((await visit(cursor)).got).toEqual(numbers);
});

test("a client that joins with an unknown history cursor gets a 'reset' (reload data) event and no messages", async () => {
  const { say, shells, visit } = await start("cursors");
  await shells.until(say(0));
  const { cursor } = await visit();
  for (const since of [null, 7, {}, "", ".", `${cursor}0`, `${cursor}.0`, "x".repeat(1_000)])
    expect(await visit(since)).toEqual({ got: ["reset"], cursor });
});

test("an idle channel history is deleted after historyMs", async () => {
  const { isStored, node, say, shells } = await start("idle");
  await shells.until(say(0));
  await shells.run(4_000);
  expect(await isStored()).toBe(true);
  await shells.run(10_000);
  expect([await isStored(), node.stats().objects.active]).toEqual([false, 0]);
});

test("a channel's message history is deleted on schedule even after the node that owned it is gone", async () => {
  const { isStored, node, open, say, shells } = await start("orphan");
  await shells.until(say(0));
  await shells.until(node.stop());
  await shells.run(HOUR_MS - 10_000);
  open(await shells.start("b"));
  expect(await isStored()).toBe(true);
  await shells.run(60_000);
  expect(await isStored()).toBe(false);
});

test("a channel with message history refuses broadcasts that exceed the history's limits", async () => {
  const { say, shells } = await start("limits", { historyBytes: 1_000, historyQueueBytes: 2_000 });
  expect(await failureOf(say(0, "x".repeat(1_000)))).toMatchObject({ limit: "historyBytes" });
  const queued = [say(1, "x".repeat(600)), say(2, "x".repeat(600))];
  expect(await failureOf(say(3, "x".repeat(600)))).toMatchObject({ limit: "historyQueueBytes" });
  await shells.until(Promise.all(queued));
  await shells.until(say(4, "x".repeat(600)));
});

test("a broadcast that cannot be saved to the history rejects after 10 s", async () => {
  const { history, say, shells, store } = await start("timeout");
  await shells.until(say(0));
  store.stall();
  const timed = async (n: number) => {
    const sentMs = shells.clock.now().monotonicMs;
    const { code } = (await failureOf(say(n))) as { code: string };
    return [code, Math.round((shells.clock.now().monotonicMs - sentMs) / 100) * 100];
  };
  const first = timed(1);
  await shells.run(1_000);
  const both = Promise.all([first, timed(2)]);
  await shells.until(history.appender.flushed());
  expect(await both).toEqual([
    ["TIMEOUT", 10_000],
    ["TIMEOUT", 10_000],
  ]);
});

test("a history replay pauses while its client is congested", async () => {
  const { history, say, shells, visit } = await start("congested");
  const { cursor } = await visit();
  await shells.until(Promise.all([0, 1, 2, 3].map((n) => say(n))));
  const got: number[] = [];
  let room = 2;
  const subscription = history.subscribe("room", cursor, {
    owner,
    push: (_event, json) => got.push(JSON.parse(json).n),
    get isCongested() {
      return got.length >= room;
    },
  });
  await shells.until(Promise.resolve(subscription.ready));
  subscription.start();
  await shells.until(say(4));
  await shells.run(500);
  expect(got).toEqual([0, 1]);
  room = 100;
  await shells.run(100);
  expect(got).toEqual([0, 1, 2, 3, 4]);
});

test("a client without a valid history cursor gets as many recent messages as it asks for", async () => {
  const { say, shells, visit } = await start("recent");
  expect((await visit(undefined, { recent: 2 })).got).toEqual(["reset"]);
  await shells.until(Promise.all([say(0), say(1)]));
  await shells.until(say(2));
  const { cursor } = await visit();
  expect(await visit(undefined, { recent: 1 })).toEqual({ got: ["reset", 2], cursor });
  expect(await visit("lost.0", { recent: 2 })).toEqual({ got: ["reset", 1, 2], cursor });
  expect((await visit(undefined, { recent: 9 })).got).toEqual(["reset", 0, 1, 2]);
  expect((await visit(cursor, { recent: 9 })).got).toEqual([]);
});

test("the recent messages that a channel replays exclude those older than historyMs", async () => {
  const { say, shells, visit } = await start("recent-age");
  for (const n of [0, 1]) {
    await shells.until(say(n));
    await shells.run(3_000);
  }
  expect((await visit(undefined, { recent: 9 })).got).toEqual(["reset", 1]);
});

test("a client's own broadcasts count as recent messages, but not as messages that it missed", async () => {
  const { history, shells, visit } = await start("sender");
  const { cursor } = await visit();
  const frames: string[] = [];
  const push = (event: string, json: string) => frames.push(`${event} ${json.replace(/t\d+/, "t")}`);
  for (const sender of ["ann", "bob"])
    history.subscribe("room", cursor, { owner, push }, { sender: () => sender }).start();
  await shells.run(100);
  await shells.until(history.append("room", "said", "{}", "ann"));
  await shells.run(100);
  expect(frames).toEqual(['phx_cursor {"_cursor":"t.0"}', 'said {"_cursor":"t.0"}']);
  await shells.until(history.append("room", "said", '{"n":1}', "bob"));
  await shells.run(100);
  expect((await visit(cursor, { sender: () => "ann" })).got).toEqual(["phx_cursor", 1]);
  expect((await visit(undefined, { sender: () => "ann", recent: 2 })).got).toEqual(["reset", "said", 1]);
});

test("a client that tracks recent messages gets a copy of its own broadcast, marked as not for delivery", async () => {
  const { history, shells, visit } = await start("sender-recent");
  const { cursor } = await visit();
  const frames: unknown[] = [];
  const push = (event: string, json: string) => frames.push([event, JSON.parse(json).skipped]);
  history.subscribe("room", cursor, { owner, push }, { sender: () => "ann", recent: 1 }).start();
  await shells.until(history.append("room", "said", '{"n":1}', "ann"));
  await shells.run(100);
  expect(frames).toEqual([["phx_cursor", ["said", { n: 1 }]]]);
});

test.each(["request", "reply"])("a broadcast is saved once although its %s is lost", async (which) => {
  const { shells, visit } = await start("lost frame");
  const writer = await shells.start("writer");
  const limits = { historyBytes: 262_144, historyMs: HOUR_MS, historyQueueBytes: 1_000_000 };
  const type = defineLog({ ...limits, name: "test", isStored: true, random: () => "unused" });
  const appender = new Appender({ ...feedParts(writer, shells.clock), limits }, type, "writer");
  const say = (n: number) => shells.until(appender.append("room", ["said", JSON.stringify({ n })]), 2_500);
  const first = await say(1);
  const sender = which === "request" ? "writer" : "a";
  const { lost } = loseFrame(
    shells.network,
    ({ from, hasUserMessages }) => from === sender && hasUserMessages,
  );
  await say(2);
  expect(lost).toHaveLength(1);
  expect((await visit(first)).got).toEqual([2]);
});
