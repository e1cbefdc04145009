import { deepStrictEqual } from "node:assert";
import { describe, expect, expectTypeOf, test } from "vitest";
import { z } from "zod";
import { type ClusterNode, createPubSub, type PubSub } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";
import { ROUTINGS } from "../../../support/routings.ts";

const DONE = { done: true, value: undefined };
const logger = { debug() {}, info() {}, warn() {}, error() {} };

describe.each(ROUTINGS)("pubsub.messages with routing %s", (routing) => {
  async function run(
    workload: (world: { sim: Simulation; node: ClusterNode; own: PubSub; other: PubSub }) => Promise<void>,
    limits = {},
  ) {
    await simulate({
      ...{ seeds: 1, nodes: 2, options: { logger, limits } },
      workload(sim) {
        const [node, peer] = sim.nodes as [ClusterNode, ClusterNode];
        return workload({
          sim,
          node,
          own: createPubSub(node, { routing }),
          other: createPubSub(peer, { routing }),
        });
      },
    });
  }

  test("subscribes before the first read, and yields the schema's output", () =>
    run(async ({ node, other, sim }) => {
      const schemas = { words: z.string().transform((word) => word.length) };
      const messages = createPubSub(node, { routing, messages: schemas }).messages("words");
      await node.settled();
      for (const word of ["a", 0, "abc"]) other.broadcast("words", word);
      await sim.sleep(100);
      const { value } = await messages.next();
      expectTypeOf(value).toEqualTypeOf<number | undefined>();
      expect([value, (await messages.next()).value]).toEqual([1, 3]);
    }));

  test("return, abort and stop end a pending read, and leave nothing", () =>
    run(async ({ node, own, sim }) => {
      const { processes } = node.stats();
      const returned = own.messages("quiet");
      const aborted = [AbortSignal.abort(), AbortSignal.timeout(10)].map((signal) =>
        own.messages("quiet", { signal }),
      );
      const reads = [returned, ...aborted].map((messages) => messages.next());
      await returned.return();
      expect(await Promise.all(reads)).toEqual([DONE, DONE, DONE]);
      await sim.sleep(100);
      expect(node.stats()).toMatchObject({ processes, subscriptions: 0 });
      const last = own.messages("quiet").next();
      await node.stop();
      expect(await last).toEqual(DONE);
    }));

  test("throw ends the subscription, and rejects with its argument", () =>
    run(async ({ node, own }) => {
      await expect(own.messages("quiet").throw?.(new Error("failed"))).rejects.toThrow("failed");
      expect(node.stats().subscriptions).toBe(0);
    }));

  test.each([
    ["watchQueue", 19],
    ["watchBytes", 100_000],
    ["mailboxBytes", 100_000],
  ])("a reader that exceeds %s gets an error", (limit, value) =>
    run(
      async ({ node, own, sim }) => {
        const messages = own.messages("news");
        for (let count = 0; count < 20; count += 1) own.localBroadcast("news", String(count).repeat(10_000));
        await sim.sleep(100);
        expect(node.stats().subscriptions).toBe(0);
        await expect(messages.next()).rejects.toMatchObject({ code: "LIMIT_EXCEEDED" });
        expect(await messages.next()).toEqual(DONE);
      },
      { [limit]: value },
    ),
  );

  const text = "x".repeat(5_000);
  test.each([
    ["a string", (index: number) => text + index],
    ["plain data", (index: number) => ({ index, text })],
    ["a Date", (index: number) => ({ at: new Date(index), text })],
    ["a Buffer", (index: number) => Buffer.from(text + index)],
    ["a nested Buffer", (index: number) => ({ bytes: Buffer.of(index), text })],
    ["undefined", () => undefined],
  ])("an unread message counts once for all readers: %s", (_, make) =>
    run(
      async ({ node, other, own, sim }) => {
        const typed = createPubSub(node, { routing, messages: { news: z.unknown() } });
        const readers = Array.from({ length: 20 }, () => [
          own.messages("news"),
          typed.messages("news"),
        ]).flat();
        await node.settled();
        for (const index of [0, 1]) own.broadcast("news", make(index));
        for (const index of [2, 3]) other.broadcast("news", make(index));
        await sim.sleep(100);
        for (const reader of readers)
          for (const index of [0, 1, 2, 3])
            deepStrictEqual(await reader.next(), { done: false, value: make(index) });
      },
      { watchBytes: 100_000 },
    ),
  );

  test("a reader cannot change the message of another", () =>
    run(async ({ own, sim }) => {
      const make = () => ({ at: new Date(1), bytes: Buffer.of(1) });
      const read = async (afterMs: number) => {
        const messages = own.messages("news");
        if (afterMs > 0) await sim.sleep(afterMs);
        const message = (await messages.next()).value as ReturnType<typeof make>;
        expect(message).toEqual(make());
        message.at.setTime(2);
        message.bytes.fill(2);
      };
      const reads = [10, 0, 0, 20].map(read);
      own.broadcast("news", make());
      await Promise.all(reads);
    }));

  test("unread messages do not hold up a drain, and acceptMs leaves no gap", () =>
    run(async ({ node, other, own, sim }) => {
      const messages = own.messages("news");
      await node.settled();
      node.send(
        node.spawn(() => sim.sleep(500)),
        "work",
      );
      const beganAtMs = sim.nowMs;
      const drained = node.drain({ acceptMs: 0 });
      await sim.sleep(100);
      other.broadcast("news", "late");
      await drained;
      expect(sim.nowMs - beganAtMs).toBeLessThan(2_000);
      expect([(await messages.next()).value, await messages.next()]).toEqual(["late", DONE]);
    }));
});
