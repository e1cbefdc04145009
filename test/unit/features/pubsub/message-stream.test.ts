import { describe, expect, test } from "vitest";
import { type ClusterNode, createPubSub, type PubSub } from "../../../../src/index.ts";
import type { Simulation } from "../../../../src/testing.ts";
import { hang, logOfRun, secondsOfDrain } from "../../../support/drains.ts";
import { ROUTINGS } from "../../../support/routings.ts";

interface World {
  readonly sim: Simulation;
  readonly node: ClusterNode;
  readonly own: PubSub;
  /** Broadcasts the next numbers from another node, and resolves when they have arrived. */
  broadcast(count: number): Promise<void>;
}

async function loop<T>(messages: AsyncIterable<T>, handle: (message: T) => unknown): Promise<void> {
  for await (const message of messages) await handle(message);
}

describe.each(ROUTINGS)("a drain and a loop over messages() with routing %s", (routing) => {
  /** Resolves with the warnings of the run. */
  async function run(workload: (world: World) => Promise<void>) {
    const log = await logOfRun(2, ([node, peer], sim) => {
      const other = createPubSub(peer, { routing });
      let sent = 0;
      async function broadcast(count: number): Promise<void> {
        await sim.sleep(100);
        for (let left = count; left > 0; left -= 1) other.broadcast("news", sent++);
        await sim.sleep(100);
      }
      return workload({ sim, node, own: createPubSub(node, { routing }), broadcast });
    });
    return log.filter(({ level }) => level !== "info");
  }

  test.each([
    ["a topic", undefined],
    ["a topic", 0],
    ["a prefix", undefined],
    ["a prefix", 0],
  ])("the loop handles 100 unread messages of %s (acceptMs: %s)", async (what, acceptMs) => {
    const warnings = await run(async ({ broadcast, node, own, sim }) => {
      const handled: unknown[] = [];
      const handle = (message: unknown) => sim.sleep(100).then(() => handled.push(message));
      if (what === "a topic") void loop(own.messages("news"), handle);
      else void loop(own.matching({ prefix: "ne" }).messages(), ({ message }) => handle(message));
      await broadcast(100);
      expect(await secondsOfDrain(sim, [node], { acceptMs })).toBe(10);
      expect(handled).toEqual(Array.from({ length: 100 }, (_, index) => index));
    });
    expect(warnings).toEqual([]);
  });

  test.each<[string, (own: PubSub) => unknown]>([
    ["a loop that waits for a message", (own) => loop(own.messages("news"), () => {})],
    ["an iterator without a loop", (own) => own.messages("news")],
    ["an iterator that was read once without a loop", (own) => own.messages("news").next()],
    [
      "a loop that broke",
      async (own) => {
        for await (const _message of own.messages("news")) break;
      },
    ],
    ["a loop that threw", (own) => loop(own.messages("news"), () => Promise.reject()).catch(() => {})],
    [
      "a hung loop whose signal aborted",
      (own) => {
        const controller = new AbortController();
        return loop(own.messages("news", { signal: controller.signal }), () => {
          controller.abort();
          return hang();
        });
      },
    ],
  ])("%s does not hold the drain", async (_what, read) => {
    const warnings = await run(async ({ broadcast, node, own, sim }) => {
      read(own);
      await broadcast(10);
      expect(await secondsOfDrain(sim, [node])).toBe(0);
    });
    expect(warnings).toEqual([]);
  });

  test("steady traffic holds the drain only for the messages from before acceptMs", async () => {
    const warnings = await run(async ({ broadcast, node, own, sim }) => {
      let isDrained = false;
      void loop(own.messages("news"), () => sim.sleep(400));
      await broadcast(1);
      const drained = secondsOfDrain(sim, [node], { acceptMs: 2_000 }).finally(() => (isDrained = true));
      // The messages come twice as fast as the loop handles them.
      while (!isDrained) await broadcast(1);
      expect(await drained).toBe(4);
    });
    expect(warnings.filter(({ phase }) => phase !== undefined)).toEqual([]);
  });

  test("the warning at the deadline names a hung loop", async () => {
    const warnings = await run(async ({ broadcast, node, own, sim }) => {
      void loop(own.messages("news"), hang);
      await broadcast(1);
      expect(await secondsOfDrain(sim, [node], { deadlineMs: 5_000, acceptMs: 0 })).toBe(5);
    });
    expect(warnings).toMatchObject([{ phase: "finish", busy: ['loop over the topic "news"'] }]);
  });
});
