import { afterEach, describe, expect, test, vi } from "vitest";
import { RunningNode } from "../../../src/api/running-node.ts";
import { NodePubSub } from "../../../src/features/pubsub/node-pubsub.ts";
import { NodeTopics } from "../../../src/features/pubsub/node-topics.ts";
import { TableRoute } from "../../../src/features/pubsub/table-route.ts";
import type { Listener } from "../../../src/features/pubsub/types.ts";
import { GroupMessaging } from "../../../src/node/messaging/group-messaging.ts";
import { LocalProcess } from "../../../src/runtime/processes/process.ts";
import { FrameGate } from "../../../src/wire/frame-gate.ts";
import { generateFullNodeTestPlan } from "../../../tools/sim/full-node/plans/generate.ts";
import { runFullNodeSimulation } from "../../../tools/sim/full-node/run.ts";
import { parseTestPlan, type TestPlan } from "../../../tools/sim/plans/plan.ts";

afterEach(() => {
  vi.restoreAllMocks();
});

type Operations = TestPlan["operations"];

const room = { process: 0, topic: "room" } as const;

/** Both nodes subscribe, broadcast in every mode, and later remove some subscriptions. */
const PUBSUB_PLAN: TestPlan = {
  format: 1,
  seed: "talk in topics",
  nodes: 2,
  processes: 2,
  delayMs: [1, 5],
  turnMs: [0, 0],
  probeEveryMs: 250,
  resolver: "oldest",
  resolverMs: [0, 1],
  restAtMs: 12_000,
  operations: [
    ...[0, 1].flatMap(
      (node): Operations => [
        { kind: "subscribe", atMs: 3_000, node, ...room, as: "process" },
        { kind: "subscribe", atMs: 3_000, node, ...room, as: "listener" },
        { kind: "subscribe", atMs: 3_000, node, ...room, as: "slow" },
        { kind: "subscribe", atMs: 3_100, node, ...room, as: "process" },
        { kind: "unsubscribe", atMs: 8_005, node, ...room, as: "process", by: "hand" },
        { kind: "unsubscribe", atMs: 8_005, node, ...room, as: "listener", by: "signal" },
      ],
    ),
    ...[0, 1].flatMap(
      (node): Operations =>
        Array.from({ length: 12 }, (_, index) => ({
          kind: "broadcast" as const,
          atMs: 6_000 + index * 200,
          node,
          process: index % 4 === 1 ? 0 : index % 2,
          topic: index === 5 ? "hall" : "room",
          how: (["all", "others", "local", "direct"] as const)[index % 4] ?? "all",
          to: 1 - node,
          times: index === 8 ? 9 : 2,
        })),
    ),
  ],
  faults: [],
};

async function violatedInvariant(plan: TestPlan): Promise<string | undefined> {
  return (await runFullNodeSimulation(plan)).invariantViolation?.invariant;
}

test("pub/sub simulation violates no invariant and covers every subscribe and broadcast mode", async () => {
  const { invariantViolation, coveragePoints } = await runFullNodeSimulation(
    parseTestPlan(JSON.stringify(PUBSUB_PLAN)),
  );
  expect(invariantViolation).toBe(undefined);
  for (const point of [
    ...["all", "others", "local", "direct"].map((how) => `broadcasts: ${how}`),
    ...["process", "listener", "slow"].map((as) => `subscribes: ${as}`),
    "unsubscribes: hand",
    "unsubscribes: signal",
    "two subscriptions each get a message",
    "a slow listener gets a missed count",
  ])
    expect(coveragePoints).toContain(point);
});

describe("simulator detects pub/sub bugs", () => {
  test("simulator detects reordered broadcasts", async () => {
    const { broadcast } = NodePubSub.prototype;
    let delayed: (() => void) | undefined;
    vi.spyOn(NodePubSub.prototype, "broadcast").mockImplementation(function (this: NodePubSub, ...what) {
      const later = delayed;
      delayed = later === undefined ? () => broadcast.apply(this, what) : undefined;
      if (later === undefined) return;
      broadcast.apply(this, what);
      later();
    });
    expect(await violatedInvariant(PUBSUB_PLAN)).toBe("messages from one sender arrive in order, once");
  });

  test("simulator detects a broadcast that is delivered twice", async () => {
    const { receive } = GroupMessaging.prototype;
    vi.spyOn(GroupMessaging.prototype, "receive").mockImplementation(function (
      this: GroupMessaging,
      ...what
    ) {
      receive.apply(this, what);
      receive.apply(this, what);
    });
    expect(await violatedInvariant(PUBSUB_PLAN)).toBe("a broadcast arrives once per subscription");
  });

  test("simulator detects duplicate broadcast frames that are not filtered out", async () => {
    const { admit } = FrameGate.prototype;
    const admitted = new WeakMap<Uint8Array, NonNullable<ReturnType<FrameGate["admit"]>>>();
    vi.spyOn(FrameGate.prototype, "admit").mockImplementation(function (this: FrameGate, subject, data) {
      const frame = admit.call(this, subject, data) ?? admitted.get(data);
      if (frame !== undefined) admitted.set(data, frame);
      return frame;
    });
    const faults: TestPlan["faults"] = [{ kind: "repeat", atMs: 5_500, forMs: 4_000, from: 0, to: 1 }];
    expect(await violatedInvariant({ ...PUBSUB_PLAN, faults })).toBe(
      "a broadcast arrives once per subscription",
    );
  });

  test("simulator detects lost broadcasts", async () => {
    const { receive } = GroupMessaging.prototype;
    let count = 0;
    vi.spyOn(GroupMessaging.prototype, "receive").mockImplementation(function (
      this: GroupMessaging,
      ...what
    ) {
      count += 1;
      if (count % 5 !== 0) receive.apply(this, what);
    });
    expect(await violatedInvariant(PUBSUB_PLAN)).toBe("no broadcast is lost without faults");
  });

  test("simulator detects a broadcast that skips one subscriber", async () => {
    const { of } = NodeTopics.prototype;
    vi.spyOn(NodeTopics.prototype, "of").mockImplementation(function (this: NodeTopics, topic) {
      return new Set([...of.call(this, topic)].slice(1));
    });
    expect(await violatedInvariant(PUBSUB_PLAN)).toBe("no broadcast is lost without faults");
  });

  test("simulator detects a broadcast delivered to another topic's subscribers", async () => {
    const { of } = NodeTopics.prototype;
    vi.spyOn(NodeTopics.prototype, "of").mockImplementation(function (this: NodeTopics, topic) {
      return new Set([...of.call(this, topic), ...of.call(this, topic === "hall" ? "room" : "hall")]);
    });
    const hall: Operations = [0, 1].map((node) => ({
      kind: "subscribe",
      atMs: 3_000,
      node,
      process: 1,
      topic: "hall",
      as: "process",
    }));
    expect(
      await violatedInvariant({ ...PUBSUB_PLAN, operations: [...hall, ...PUBSUB_PLAN.operations] }),
    ).toBe("only a topic's subscribers receive its messages");
  });

  test("simulator detects a broadcast delivered after unsubscribe", async () => {
    vi.spyOn(LocalProcess.prototype, "exit").mockImplementation(() => {});
    vi.spyOn(NodeTopics.prototype, "remove").mockImplementation(() => {});
    expect(await violatedInvariant(PUBSUB_PLAN)).toMatch(
      /^an unsubscribed listener is not called$|^only a topic's subscribers/,
    );
  });

  test("simulator detects stats that count ended subscriptions", async () => {
    const { stats } = RunningNode.prototype;
    vi.spyOn(RunningNode.prototype, "stats").mockImplementation(function (this: RunningNode) {
      return { ...stats.call(this), subscriptions: 4 };
    });
    expect(await violatedInvariant(PUBSUB_PLAN)).toBe("subscriptions are counted");
  });

  test("simulator detects a listener process that keeps running after unsubscribe", async () => {
    const { exit } = LocalProcess.prototype;
    vi.spyOn(LocalProcess.prototype, "exit").mockImplementation(function (this: LocalProcess, reason) {
      if (reason !== undefined) exit.call(this, reason);
    });
    expect(await violatedInvariant(PUBSUB_PLAN)).toBe("subscriptions leak no process");
  });

  test("simulator detects a node that still advertises a topic without subscribers", async () => {
    vi.spyOn(TableRoute.prototype, "remove").mockImplementation(() => {});
    const operations: Operations = [
      { kind: "subscribe", atMs: 3_000, node: 0, ...room, as: "process" },
      { kind: "subscribe", atMs: 3_000, node: 0, process: 1, topic: "hall", as: "process" },
      { kind: "unsubscribe", atMs: 4_000, node: 0, ...room, as: "process", by: "hand" },
    ];
    expect(await violatedInvariant({ ...PUBSUB_PLAN, operations })).toBe(
      "all nodes know which nodes have subscribers",
    );
  });

  test("simulator detects a broadcast delivered to its excluded sender", async () => {
    const { publish } = GroupMessaging.prototype;
    vi.spyOn(GroupMessaging.prototype, "publish").mockImplementation(function (
      this: GroupMessaging,
      group,
      message,
      options,
    ) {
      return publish.call(this, group, message, options && { ...options, except: undefined });
    });
    expect(await violatedInvariant(PUBSUB_PLAN)).toBe("a broadcast skips its excluded sender");
  });

  test("simulator detects a message for one node's subscribers that reaches another node", async () => {
    const { publish } = GroupMessaging.prototype;
    vi.spyOn(GroupMessaging.prototype, "publish").mockImplementation(function (
      this: GroupMessaging,
      group,
      message,
      options,
    ) {
      return publish.call(this, group, message, options && { ...options, only: undefined });
    });
    expect(await violatedInvariant(PUBSUB_PLAN)).toBe("a broadcast reaches only its target node");
  });

  test("simulator detects dropped messages that are missing from the stats", async () => {
    const { stats } = RunningNode.prototype;
    vi.spyOn(RunningNode.prototype, "stats").mockImplementation(function (this: RunningNode) {
      const real = stats.call(this);
      return { ...real, messages: { ...real.messages, mailboxFull: 0 } };
    });
    expect(await violatedInvariant(PUBSUB_PLAN)).toBe("missed counts match dropped messages");
  });

  test.each([
    ["always zero", 0, "no broadcast is lost without faults"],
    ["too high", 2, "missed messages are reported before later ones arrive"],
  ])("simulator detects a wrong count of missed messages: %s", async (_what, factor, rule) => {
    const { subscribe } = NodePubSub.prototype;
    vi.spyOn(NodePubSub.prototype, "subscribe").mockImplementation(function (
      this: NodePubSub,
      topic,
      to,
      options,
    ) {
      if (typeof to !== "function") return subscribe.call(this, topic, to, options);
      const miscounting: Listener = (message, context) =>
        to(message, { ...context, missed: context.missed * factor });
      return subscribe.call(this, topic, miscounting, options);
    });
    expect(await violatedInvariant(PUBSUB_PLAN)).toBe(rule);
  });

  test("randomly generated simulations detect the loss of one broadcast in ten", async () => {
    const { receive } = GroupMessaging.prototype;
    let count = 0;
    vi.spyOn(GroupMessaging.prototype, "receive").mockImplementation(function (
      this: GroupMessaging,
      ...what
    ) {
      if (what[0].startsWith("pubsub:")) count += 1;
      if (count % 10 !== 9) receive.apply(this, what);
    });
    const found = new Set<string>();
    for (let seed = 0; seed < 40 && found.size === 0; seed += 1) {
      const rule = await violatedInvariant(generateFullNodeTestPlan(`astray ${seed}`));
      if (rule !== undefined) found.add(rule);
    }
    expect([...found]).toEqual(["no message is lost between nodes that stay up"]);
  });
});
