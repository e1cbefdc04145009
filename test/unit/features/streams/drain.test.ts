import { expect, test, vi } from "vitest";
import { type ClusterNode, defineObject, defineService } from "../../../../src/index.ts";
import { simulate } from "../../../../src/testing.ts";
import { hang, secondsOfDrain } from "../../../support/drains.ts";
import { collect, counted, inCluster, ticks } from "./cluster.ts";
import { Archive, Chat, calls, inSource, logger, type Work } from "./drain-fixture.ts";

const inFinally: Work = async (node, run) => {
  const closed = node.streams.spawn(async function* () {
    try {
      yield* counted();
    } finally {
      await run();
    }
  });
  for await (const _item of node.streams.read(closed)) break;
};
const inNotice: Work = (node, run) =>
  node.streams.spawn([], {
    onNotice(_notice, { self }) {
      self.exit();
      return run();
    },
  });

test.each([
  ["finally", inFinally],
  ["onNotice", inNotice],
])("a stream's %s can use the objects, services and singletons of the only node", async (_what, work) => {
  await simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      node.host(Chat, { store: sim.objects });
      node.serve(Archive);
      node.singleton("index", () => ({ handle: () => "saved" }));
      await sim.sleep(2_000);
      let answers: unknown[] = [];
      await work(node, async () => {
        await sim.sleep(3_000);
        answers = await Promise.all([
          node.object(Chat, "ann").save(),
          node.service(Archive).save(),
          node.call({ name: "index" }, "save"),
        ]);
      });
      await node.drain({ acceptMs: 1_000 });
      expect(answers).toEqual(["saved", "saved", "saved"]);
    },
  });
});

test("a drain gives a new stream 2 s for its first reader", () =>
  inCluster(async ([a, b, c], sim) => {
    const { pid } = a.streams.spawn([1, 2]);
    const drained = secondsOfDrain(sim, [a]);
    await sim.sleep(1_000);
    expect(await collect(b.streams.read(pid))).toEqual({ items: [1, 2] });
    expect(await drained).toBe(1);
    c.streams.spawn([1]);
    expect(await secondsOfDrain(sim, [c])).toBe(2);
  }));

test.each([false, true])(
  "a steady flow of unread streams does not hold a drain (replaced: %s)",
  (isReplaced) =>
    inCluster(async ([a], sim) => {
      let last = a.streams.spawn([1]);
      const timer = setInterval(() => {
        if (isReplaced) last.exit();
        last = a.streams.spawn([1]);
      }, 900);
      const seconds = await secondsOfDrain(sim, [a]);
      clearInterval(timer);
      expect(seconds).toBeLessThanOrEqual(5);
    }),
);

test("a drain gives a closed source limits.callMs to clean up", () =>
  inCluster(
    async ([a], sim) => {
      a.streams.spawn(hang).exit();
      expect(await secondsOfDrain(sim, [a])).toBe(7);
    },
    { limits: { callMs: 7_000 } },
  ));

test("a stream that starts during a drain gets one notice, with the time that is left", () =>
  inCluster(async ([a], sim) => {
    const notices: unknown[] = [];
    a.streams.spawn(ticks(sim, 30));
    const drained = a.drain();
    await sim.sleep(1_000);
    const late = a.streams.spawn(ticks(sim, 10), {
      onNotice: (notice) => void notices.push([notice, late.pid]),
    });
    await drained;
    expect(notices).toEqual([[{ kind: "draining", deadlineMs: expect.closeTo(29_000, -2) }, late.pid]]);
  }));

test("a source that keeps a service busy leaves a slow onStop its time", () =>
  inCluster(
    async ([node], sim) => {
      const stopped = vi.fn();
      const Room = defineObject("room", {
        state: () => 0,
        calls,
        onStop: () => sim.sleep(9_000).then(stopped),
      });
      const Feed = defineService("feed", { calls: { next: () => sim.sleep(500) } });
      node.host(Room);
      node.serve(Feed);
      await node.object(Room, "lobby").save();
      inSource(node, async () => {
        for (;;) await node.service(Feed).next();
      });
      await node.drain();
      expect(stopped).toHaveBeenCalledOnce();
    },
    { logger },
  ));

test("a stream that its own notice restarts does not keep the drain from its deadline", () =>
  inCluster(
    async ([a]) => {
      let starts = 0;
      const start = (): void => {
        starts += 1;
        a.streams.spawn([], {
          onNotice(_notice, { self }) {
            self.exit();
            if (starts < 5_000) start();
          },
        });
      };
      start();
      await a.drain({ deadlineMs: 100 });
      expect(starts).toBeLessThan(5_000);
    },
    { logger },
  ));
