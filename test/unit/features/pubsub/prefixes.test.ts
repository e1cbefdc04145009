import { describe, expect, test } from "vitest";
import { z } from "zod";
import {
  type ClusterNode,
  createPubSub,
  InvalidArgumentError,
  LimitExceededError,
  type PubSub,
} from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

interface World {
  readonly sim: Simulation;
  readonly nodes: readonly [ClusterNode, ClusterNode, ClusterNode];
  readonly node: ClusterNode;
  readonly own: PubSub;
  readonly other: PubSub;
  readonly warnings: readonly object[];
}

const ignore = (): void => {};
const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

function collect(pubsub: PubSub<never, unknown>, prefix: string): string[] {
  const received: string[] = [];
  pubsub.matching({ prefix }).subscribe((message, { topic }) => received.push(`${topic}=${message}`));
  return received;
}

describe.each(["table", "bus"] as const)("prefixes with routing %s", (routing) => {
  async function run(workload: (world: World) => Promise<void>, limits = {}) {
    const warnings: object[] = [];
    const logger = { debug() {}, info() {}, warn: (details: object) => warnings.push(details), error() {} };
    await simulate({
      ...{ seeds: 1, nodes: 3, options: { logger, limits } },
      workload(sim) {
        const nodes = [...sim.nodes] as unknown as World["nodes"];
        const [own, other] = [createPubSub(nodes[0], { routing }), createPubSub(nodes[1], { routing })];
        return workload({ sim, nodes, node: nodes[0], own, other, warnings });
      },
    });
  }

  test("a prefix matches like startsWith, within its pub-sub", () =>
    run(async ({ node, other, own, sim }) => {
      const topics = ["a", "ab", "a.b", "a*", "a.>", "^a", "a b", "😀", "😀:1", "é".repeat(200)];
      const lists = ["", ...topics].map((prefix) => ({ prefix, received: collect(own, prefix) }));
      const foreign = collect(createPubSub(node, { routing, name: "def" }), "");
      const literal = own.messages("a*");
      for (const sender of [own, other]) {
        for (const [index, topic] of topics.entries()) sender.broadcast(topic, index);
        await sim.sleep(100);
        for (const { prefix, received } of lists)
          expect(received.splice(0)).toEqual(
            topics.flatMap((topic, index) => (topic.startsWith(prefix) ? `${topic}=${index}` : [])),
          );
        expect((await literal.next()).value).toBe(3);
        await node.settled();
      }
      expect(foreign).toEqual([]);
    }));

  test("invalid selectors and processes are refused", () =>
    run(async ({ node, own }) => {
      const invalid = [undefined, 1, "\ud83d", "é".repeat(201)].map((prefix) => ({ prefix }));
      for (const selector of [...invalid, undefined, null, "a", { prefix: "a", suffix: "b" }])
        expect(() => own.matching(selector as never)).toThrow(InvalidArgumentError);
      expect(() => own.matching({ prefix: "a" }).subscribe(node.spawn() as never)).toThrow(
        InvalidArgumentError,
      );
      for (const method of ["subscribe", "broadcast"] as const)
        expect(() => own[method]({ prefix: "a" } as never, ignore)).toThrow(InvalidArgumentError);
    }));

  test("a listener has a mailbox, and its errors name the real topic", () =>
    run(async ({ node, own, sim, warnings }) => {
      const fail = () => Promise.reject(new Error("failed"));
      expect(own.matching({ prefix: "a" }).subscribe(fail, { mailbox: 1 }).topic).toBe("a");
      for (const index of range(5)) own.broadcast("a1", index);
      await sim.sleep(100);
      expect(warnings).toContainEqual(expect.objectContaining({ topic: "a1", error: expect.anything() }));
      expect(node.stats().messages.mailboxFull).toBeGreaterThan(0);
    }));

  test("readers of overlapping prefixes share unread messages, but not their bytes", () =>
    run(
      async ({ node, other, own, sim }) => {
        const readers = range(40).map((index) => own.matching({ prefix: index % 2 ? "a" : "" }).messages());
        await node.settled();
        for (const topic of ["a1", "a2"]) other.broadcast(topic, new Uint8Array(20_000));
        await sim.sleep(100);
        for (const reader of readers)
          for (const topic of ["a1", "a2"]) {
            const { value } = await reader.next();
            const bytes = value?.message as Uint8Array;
            expect([value?.topic, bytes[0]]).toEqual([topic, 0]);
            bytes.fill(1);
          }
        for (const _ of range(6)) other.broadcast("a", new Uint8Array(20_000));
        await sim.sleep(100);
        await expect(readers[0]?.next()).rejects.toThrow(LimitExceededError);
      },
      { watchBytes: 100_000 },
    ));

  test("messages arrive once and in order while subscriptions change and the sender drains", () =>
    run(async ({ node, nodes, other, own, sim }) => {
      const received = collect(own, "a:");
      await node.settled();
      for (const index of range(60)) {
        const signal = AbortSignal.timeout(index % 7);
        own.matching({ prefix: "a:1".slice(0, index % 4) }).subscribe(ignore, { signal });
        own.subscribe("a:1", ignore, { signal });
        await sim.sleep(index % 5);
        other.broadcast(`a:${index % 3}`, index);
      }
      await nodes[1].drain();
      await sim.sleep(100);
      expect(received).toEqual(range(60).map((index) => `a:${index % 3}=${index}`));
    }));

  test("each kind of broadcast reaches its recipients", () =>
    run(async ({ node, nodes, other, own, sim }) => {
      const [here, there] = [collect(own, "a"), collect(other, "a")];
      const skipping: unknown[] = [];
      const skipped = own.matching({ prefix: "" }).subscribe((message) => skipping.push(message));
      for (const each of nodes) await each.settled();
      own.broadcastFrom(skipped, "ab", 1);
      own.localBroadcast("ab", 2);
      own.directBroadcast(nodes[1].id, "ab", 3);
      own.directBroadcast(node.id, "ab", 4);
      await sim.sleep(100);
      expect([here.join(), there.join(), skipping.join()]).toEqual(["ab=1,ab=2,ab=4", "ab=1,ab=3", "2,4"]);
      expect(nodes[1].stats().messages.undelivered).toBe(0);
    }));

  test("a broadcast that throws reaches no subscriber", () =>
    run(
      async ({ node, other, own, sim }) => {
        const lists = [collect(own, ""), collect(own, "a"), collect(other, "a")];
        await node.settled();
        let sent = 0;
        expect(() => {
          for (; sent < 1_000; sent += 1) other.broadcast("ab", "x".repeat(100_000));
        }).toThrow(LimitExceededError);
        await sim.sleep(1_000);
        expect(lists.map(({ length }) => length)).toEqual([sent, sent, sent]);
      },
      { outboundBytes: 2 ** 21 },
    ));

  test("the copies for prefixes count against limits.outboundBytes", () =>
    run(
      async ({ nodes, other, own, sim }) => {
        const lists = ["", "a", "ab"].map((prefix) => collect(own, prefix));
        await nodes[0].settled();
        sim.disconnect(nodes[1]);
        await sim.sleep(10);
        let sent = 0;
        expect(() => {
          for (; sent < 100; sent += 1) other.broadcast("ab", "x".repeat(10_000));
        }).toThrow("limits.outboundBytes");
        // Eleven messages fit. On the bus, a broadcast takes four: one for the topic, and one for each prefix.
        expect(sent).toBe(routing === "bus" ? 2 : 11);
        sim.reconnect(nodes[1]);
        await sim.sleep(2_000);
        expect(lists.map(({ length }) => length)).toEqual([sent, sent, sent]);
      },
      { outboundBytes: 119_000 },
    ));

  test("the real topic's schema applies once", () =>
    run(async ({ node, other, sim }) => {
      const messages = { a: z.never(), a1: z.number().transform((count) => count + 1) };
      const received = collect(createPubSub(node, { routing, messages }), "a");
      await node.settled();
      for (const topic of ["a1", "a2"]) for (const message of [1, "x"]) other.broadcast(topic, message);
      await sim.sleep(100);
      expect(received).toEqual(["a1=2", "a2=1", "a2=x"]);
    }));

  test("a subscription outlasts a split", () =>
    run(async ({ node, nodes, other, own, sim }) => {
      const received = collect(own, "a");
      sim.partition([node], nodes.slice(1));
      await sim.eventually(() => nodes[1].nodes().length === 2);
      sim.heal();
      await sim.settle();
      other.broadcast("ab", 1);
      await sim.sleep(100);
      expect(received).toEqual(["ab=1"]);
    }));

  test("a subscription counts against the limit, and leaves nothing", () =>
    run(
      async ({ node, nodes, own, sim }) => {
        await sim.sleep(2_000);
        const state = () => [node.stats().processes, node.stats().subscriptions, nodes[2].groups.list()];
        const before = state();
        const read = own
          .matching({ prefix: "a" })
          .messages({ signal: AbortSignal.timeout(100) })
          .next();
        expect(() => own.subscribe("a", ignore)).toThrow(LimitExceededError);
        expect(() => collect(own, "b")).toThrow(LimitExceededError);
        expect((await read).done).toBe(true);
        await node.settled();
        expect(state()).toEqual(before);
      },
      { subscriptions: 1 },
    ));

  test("only the bus routing sends copies, one for each matching prefix", () =>
    run(async ({ nodes, other, own, sim }) => {
      for (const pubsub of [own, createPubSub(nodes[2], { routing })]) {
        for (const prefix of ["a", "ab"]) collect(pubsub, prefix);
        for (const topic of ["abc", "b"]) pubsub.subscribe(topic, ignore);
      }
      await sim.sleep(1_000);
      const copies = async (topic: string): Promise<number> => {
        const before = nodes[1].stats().frames.bytesSent;
        other.broadcast(topic, "x".repeat(50_000));
        await sim.sleep(100);
        return Math.round((nodes[1].stats().frames.bytesSent - before) / 50_000);
      };
      expect([await copies("b"), await copies("abc")]).toEqual([1, routing === "bus" ? 3 : 1]);
    }));
});
