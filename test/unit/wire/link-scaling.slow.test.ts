import { describe, expect, test } from "vitest";
import { partsOf } from "../../../src/api/running-node.ts";
import { type ClusterNode, createPubSub } from "../../../src/index.ts";
import { simulate } from "../../../src/testing.ts";
import { Shells } from "../../support/clusters/shells.ts";
import { loseFrame } from "../../support/network/lose-frame.ts";

/** More peers than a heartbeat lists. */
const NODES = 14;

/** Starts a sender, and receivers with one process each, which is also in the group "all". */
async function setUp() {
  const shells = new Shells("scaling");
  const sender = await shells.start("sender");
  const receivers = [];
  for (let index = 1; index < NODES; index += 1) {
    const node = await shells.start(`r${index}`);
    const got: unknown[] = [];
    const process = node.spawn((message) => void got.push(message));
    node.groups.join("all", process);
    receivers.push({ node, got, pid: process.pid });
  }
  await shells.run(3_000);
  const last = receivers.at(-1) as (typeof receivers)[number];
  const lose = (text: string) =>
    loseFrame(shells.network, (frame) => frame.to === last.node.name && frame.includes(text));
  return { shells, sender, receivers, last, lose };
}

const keepsFrames = (node: ClusterNode): boolean =>
  partsOf(node).core.outbox.flow.repair.receipts.hasUnacknowledged;

describe("with more peers than a heartbeat lists", () => {
  test("the next heartbeat reveals a lost last broadcast", async () => {
    const { shells, sender, last, lose } = await setUp();
    const { lost } = lose("final");
    const requests = loseFrame(shells.network, ({ flow }) => flow.includes("ackRequest"), Infinity);
    sender.groups.publish("all", "final");
    await shells.run(1_300);
    expect([lost.length, requests.lost.length, last.got]).toEqual([1, 0, ["final"]]);
    requests.stop();
  });

  test.each([0, 1])("a lost last direct frame is found, if %i requests are lost too", async (count) => {
    const { shells, sender, receivers, last, lose } = await setUp();
    const { lost } = lose("final");
    const requests = loseFrame(
      shells.network,
      ({ flow, to }) => to === last.node.name && flow.includes("ackRequest"),
      count,
    );
    // Without acknowledgements, the other receivers keep their places in the list.
    const others = loseFrame(
      shells.network,
      ({ from, to }) => to === "sender" && from !== last.node.name,
      Infinity,
    );
    for (const { pid } of receivers) sender.send(pid, "final");
    await shells.run(2_300 + count * 1_200);
    expect([lost.length, requests.lost.length, last.got]).toEqual([1, count, ["final"]]);
    others.stop();
  });

  test("a broadcast that is sent as copies does not overtake a lost direct frame", async () => {
    const { shells, sender, receivers, lose } = await setUp();
    sender.groups.publish("all", "first");
    const { lost } = lose("direct");
    for (const { pid } of receivers) sender.send(pid, "direct");
    const broadcasts = new Set<string>();
    loseFrame(shells.network, (frame) => {
      if (frame.includes("third")) broadcasts.add(frame.subject);
      return false;
    });
    sender.groups.publish("all", "second");
    await shells.run(100);
    sender.groups.publish("all", "third");
    await shells.run(100);
    expect([lost.length, broadcasts.size]).toEqual([1, 1]);
    for (const { got } of receivers) expect(got).toEqual(["first", "direct", "second", "third"]);
  });

  test("a node that joined after the last broadcast does not ask for it", async () => {
    const { shells, sender } = await setUp();
    const acks = loseFrame(shells.network, ({ from, to }) => to === "sender" && from !== "late", Infinity);
    sender.groups.publish("all", "early");
    await shells.start("late");
    const requests = loseFrame(shells.network, ({ flow }) => flow.includes("missing"));
    await shells.run(1_500);
    expect([keepsFrames(sender), requests.lost]).toEqual([true, []]);
    acks.stop();
  });

  test("all frames are acknowledged, and the cluster falls quiet", async () => {
    const { shells, sender, receivers } = await setUp();
    const nodes = [sender, ...receivers.map(({ node }) => node)];
    for (const node of nodes) node.groups.publish("all", "news");
    await shells.run(6_000);
    expect(nodes.filter(keepsFrames)).toEqual([]);
  });
});

/** Returns what a node receives for each message, if each node has this traffic once a second. */
async function costPerMessage(nodes: number, traffic: string) {
  const cost = { bytes: 0, frames: 0 };
  await simulate({
    seeds: 1,
    nodes,
    async workload(sim) {
      let messages = 0;
      const count = (): void => {
        messages += 1;
      };
      const pids = sim.nodes.map((node) => node.spawn(count).pid);
      for (const node of sim.nodes) createPubSub(node).subscribe("news", count);
      await sim.settle();
      let isRunning = true;
      const repeat = async (send: () => void): Promise<void> => {
        for (await sim.sleep(sim.random() * 1_000); isRunning; await sim.sleep(1_000)) send();
      };
      const loops = sim.nodes.flatMap((node, index) => {
        const pubsub = createPubSub(node);
        const others = traffic === "broadcasts" ? [] : pids.filter((_, other) => other !== index);
        const direct = others.map((pid) => repeat(() => node.send(pid, "hello")));
        return traffic === "sends" ? direct : [...direct, repeat(() => pubsub.broadcast("news", "hello"))];
      });
      const total = (key: "bytesReceived" | "received"): number =>
        sim.nodes.reduce((sum, node) => sum + node.stats().frames[key], 0);
      await sim.sleep(2_000);
      const before = { messages, bytes: total("bytesReceived"), frames: total("received") };
      await sim.sleep(4_000);
      cost.bytes = (total("bytesReceived") - before.bytes) / (messages - before.messages);
      cost.frames = (total("received") - before.frames) / (messages - before.messages);
      isRunning = false;
      await Promise.all(loops);
    },
  });
  return cost;
}

test.each(["broadcasts", "sends", "both"])(
  "the cost of %s does not grow with the cluster",
  async (traffic) => {
    const [small, large] = [await costPerMessage(12, traffic), await costPerMessage(24, traffic)];
    expect(large.bytes).toBeLessThan(1.2 * small.bytes);
    expect(large.frames).toBeLessThan(1.2 * small.frames);
  },
);
