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
