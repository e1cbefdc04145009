import { expect, test } from "vitest";
import { defineObject } from "../../../src/index.ts";
import { simulate } from "../../../src/testing.ts";

const hang = () => new Promise<never>(() => {});

test("a repeated drain() waits for the first, and sends no second notice", () =>
  simulate({
    seeds: 1,
    async workload(sim) {
      const node = sim.pick(sim.nodes);
      const events: string[] = [];
      const onNotice = async () => {
        events.push("notice");
        await sim.sleep(1_000);
        events.push("finished");
      };
      node.spawn(undefined, { onNotice });
      void node.closed.then(() => events.push("closed"));
      void node.drain();
      await expect(node.drain({ deadlineMs: -1 })).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
      await Promise.race([node.drain(), node.drain({ deadlineMs: 5_000 })]);
      expect(events).toEqual(["notice", "finished", "closed"]);
      await node.drain({ deadlineMs: 0 });
    },
  }));

test.each([
  [20_000, 3_000, 4],
  [3_000, 20_000, 3],
  [20_000, 0, 1],
  [120_000, undefined, 120],
])(
  "deadlines of %i ms and, a second later, %s ms end a drain after %i s",
  async (firstMs, secondMs, seconds) => {
    await simulate({
      seeds: 1,
      async workload(sim) {
        const node = sim.pick(sim.nodes);
        node.spawn(undefined, { onNotice: hang });
        const startMs = sim.nowMs;
        const drain = (deadlineMs: number | undefined) =>
          node.drain({ deadlineMs }).then(() => Math.round((sim.nowMs - startMs) / 1_000));
        const ends = [drain(firstMs), sim.sleep(1_000).then(() => drain(secondMs))];
        expect(await Promise.all(ends)).toEqual([seconds, seconds]);
      },
    });
  },
);

test("a shortened drain still hands over a busy object", () =>
  simulate({
    seeds: 3,
    nodes: 1,
    async workload(sim) {
      const Counter = defineObject("counter", {
        state: () => ({ count: 0 }),
        calls: { add: (self) => ++self.state.count, hang },
      });
      const leaver = sim.pick(sim.nodes);
      const successor = await sim.start("successor");
      leaver.host(Counter);
      const counter = successor.object(Counter, "a");
      await counter.add();
      counter.hang().catch(() => {});
      await sim.sleep(100);
      successor.host(Counter);
      await sim.sleep(100);
      void leaver.drain();
      await leaver.drain({ deadlineMs: 2_000 });
      expect(await counter.add()).toBe(2);
    },
  }));
