import { expect, test, vi } from "vitest";
import { type ClusterNode, defineObject, defineService } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";
import { collect, counted, inCluster, ticks } from "./cluster.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };
const never = () => new Promise<never>(() => {});
const calls = { save: () => "saved" };
const Chat = defineObject("chat", { state: () => 0, calls });
const Hooked = defineObject("hooked", { state: () => 0, calls, onStop() {} });
const Archive = defineService("archive", { calls });

type Work = (node: ClusterNode, run: () => Promise<void>) => unknown;

const inSource: Work = (node, run) => node.streams.spawn(() => run().then(() => []));
const inHandler: Work = (node, run) => node.send(node.spawn(run), 0);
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

async function secondsOfDrain(sim: Simulation, node: ClusterNode): Promise<number> {
  const beganMs = sim.nowMs;
  await node.drain();
  return Math.round((sim.nowMs - beganMs) / 1_000);
}

test.each([
  ["source", inSource],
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

test(
  "a source can use its node's service until the deadline, also while the objects stop",
  { tags: "slow" },
  () =>
    inCluster(
      async ([node], sim) => {
        let saves = 0;
        node.host(Hooked, { store: sim.objects });
        node.serve(Archive);
        await node.object(Hooked, "ann").save();
        inSource(node, async () => {
          for (; saves < 500; saves += 1) await sim.sleep(5).then(() => node.service(Archive).save());
        });
        await node.drain({ deadlineMs: 5_000 });
        expect(saves).toBe(500);
      },
      { logger },
    ),
);

test("a drain gives a new stream 2 s for its first reader", () =>
  inCluster(async ([a, b, c], sim) => {
    const { pid } = a.streams.spawn([1, 2]);
    const drained = secondsOfDrain(sim, a);
    await sim.sleep(1_000);
    expect(await collect(b.streams.read(pid))).toEqual({ items: [1, 2] });
    expect(await drained).toBe(1);
    c.streams.spawn([1]);
    expect(await secondsOfDrain(sim, c)).toBe(2);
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
      const seconds = await secondsOfDrain(sim, a);
      clearInterval(timer);
      expect(seconds).toBeLessThanOrEqual(5);
    }),
);

test("a drain gives a closed source limits.callMs to clean up", () =>
  inCluster(
    async ([a], sim) => {
      a.streams.spawn(never).exit();
      expect(await secondsOfDrain(sim, a)).toBe(7);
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

/** All nodes host the type and drain. Resolves with the last second in which the work of the first could call objects. */
async function lastServedSecond(work: Work, type: typeof Chat, deadlineMs: number, nodes: number) {
  let second = 0;
  await simulate({
    seeds: 1,
    nodes,
    options: { logger },
    setup: (node, sim) => void node.host(type, { store: sim.objects }),
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      await sim.sleep(2_000);
      const beganMs = sim.nowMs;
      work(node, async () => {
        for (let key = 0; ; key += 1) {
          await node.object(type, `user${key % 10}`).save();
          second = Math.round((sim.nowMs - beganMs) / 1_000);
          await sim.sleep(200);
        }
      });
      await Promise.all(sim.nodes.map((each) => each.drain({ deadlineMs })));
    },
  });
  return second;
}

test.each([
  ["until the drain's reserve", Chat, 30_000, 28],
  ["until 20 s before the deadline if a type has an onStop", Hooked, 45_000, 25],
  ["until the reserve of a short drain", Chat, 10_000, 8],
  ["for 10 s if a type has an onStop", Hooked, 22_000, 10],
  ["for less than 10 s if an onStop would not get 12 s", Hooked, 15_000, 3],
  ["for a tenth of a short drain if a type has an onStop", Hooked, 10_000, 1],
])("last hosts serve a running source %s", { tags: "slow" }, async (_when, type, deadlineMs, second) => {
  for (const nodes of [1, 2]) expect(await lastServedSecond(inSource, type, deadlineMs, nodes)).toBe(second);
});

test.each([
  [6_000, [8_000]],
  [9_000, [15_000]],
  [6_000, [8_000, 8_000]],
  [6_000, [30_000, 8_000]],
])(
  "beside an endless source, the last node's onStop of %i ms fits drains of %j ms",
  { tags: "slow" },
  async (stopMs, deadlines) => {
    await simulate({
      seeds: 1,
      nodes: deadlines.length,
      options: { logger },
      async workload(sim) {
        const [node, last] = [sim.nodes[0], sim.nodes.at(-1)] as [ClusterNode, ClusterNode];
        const stopped = vi.fn();
        const Room = defineObject("room", {
          state: () => 0,
          calls,
          onStop: () => sim.sleep(stopMs).then(stopped),
        });
        last.host(Room);
        node.host(Chat);
        if (deadlines[0] === deadlines.at(-1)) node.singleton("index", () => ({ handle: () => "saved" }));
        await sim.sleep(2_000);
        await node.object(Room, "lobby").save();
        inSource(node, never);
        const drains = sim.nodes.map((each, at) =>
          each.drain({ deadlineMs: deadlines[at] ?? 0, acceptMs: 1_000 }),
        );
        await drains.at(-1);
        expect(stopped).toHaveBeenCalledOnce();
        await Promise.all(drains);
      },
    });
  },
);

test.each([0, 1])(
  "beside a source that keeps a service busy, a slow onStop on node %i fits a short drain",
  { tags: "slow" },
  (index) =>
    inCluster(
      async (nodes, sim) => {
        const [node, host] = [nodes[0], nodes[index]] as [ClusterNode, ClusterNode];
        const stopped = vi.fn();
        const Room = defineObject("room", {
          state: () => 0,
          calls,
          onStop: () => sim.sleep(6_000).then(stopped),
        });
        const Feed = defineService("feed", { calls: { next: () => sim.sleep(50) } });
        host.host(Room);
        node.host(Chat);
        node.serve(Feed);
        await host.object(Room, "lobby").save();
        inSource(node, async () => {
          for (;;) await node.service(Feed).next();
        });
        await Promise.all(nodes.map((each) => each.drain({ deadlineMs: 8_000 })));
        expect(stopped).toHaveBeenCalledOnce();
      },
      { logger },
    ),
);

test(
  "beside an endless source, a service call that earlier work let in can use objects",
  { tags: "slow" },
  () =>
    inCluster(
      async ([node], sim) => {
        const save = () => sim.sleep(3_000).then(() => node.object(Hooked, "ann").save());
        const Slow = defineService("slow", { calls: { save } });
        node.host(Hooked);
        node.serve(Slow);
        await node.object(Hooked, "ann").save();
        inSource(node, never);
        const early = node.service(Slow).save();
        const late = sim.sleep(2_000).then(() => node.service(Slow).save());
        await node.drain({ deadlineMs: 10_000 });
        expect(await Promise.all([early, late])).toEqual(["saved", "saved"]);
      },
      { logger },
    ),
);

test("an occasional handler does not let a source's service calls hold back onStop", { tags: "slow" }, () =>
  inCluster(
    async ([node], sim) => {
      const stopped = vi.fn();
      const Room = defineObject("room", {
        state: () => 0,
        calls,
        onStop: () => sim.sleep(6_000).then(stopped),
      });
      const Feed = defineService("feed", { calls: { next: () => sim.sleep(1_500) } });
      node.host(Room);
      node.serve(Feed);
      await node.object(Room, "lobby").save();
      for (let source = 0; source < 10; source += 1) {
        inSource(node, async () => {
          for (;;) await node.service(Feed).next();
        });
        await sim.sleep(150);
      }
      const busy = node.spawn(() => sim.sleep(200));
      const timer = setInterval(() => node.send(busy, 0), 1_000);
      const drained = node.drain({ deadlineMs: 15_000 });
      await sim.sleep(12_000);
      clearInterval(timer);
      await drained;
      expect(stopped).toHaveBeenCalledOnce();
    },
    { logger },
  ),
);

test("beside an endless source, a singleton's slow stop fits a short drain", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    options: { logger },
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      const stopped = vi.fn();
      node.singleton("index", () => ({ stop: () => sim.sleep(6_000).then(stopped) }));
      await sim.sleep(2_000);
      inSource(node, never);
      await node.drain({ deadlineMs: 8_000, acceptMs: 1_000 });
      expect(stopped).toHaveBeenCalledOnce();
    },
  }));

/** The first node has a singleton and runs the work. The last node hosts a type with an `onStop`. All drain. */
async function stopsBeside(work: Work, stopMs: number, deadlineMs: number, nodes: number, sends = 8) {
  const result = { saves: 0, onStopSecond: 0 };
  await simulate({
    seeds: 1,
    nodes,
    options: { logger },
    async workload(sim) {
      const [node, last] = [sim.nodes[0], sim.nodes.at(-1)] as [ClusterNode, ClusterNode];
      const onStop = () => {
        result.onStopSecond ||= Math.round((sim.nowMs - beganMs) / 1_000);
      };
      const save = () => sim.sleep(100).then(() => (result.saves += 1));
      const Room = defineObject("room", { state: () => 0, calls: { open() {}, save }, onStop });
      node.host(Chat);
      last.host(Room);
      node.singleton("index", () => ({
        async stop() {
          await sim.sleep(stopMs);
          await node.object(Room, "lobby").save();
          for (let sent = 0; sent < sends; sent += 1)
            node.send({ object: "room", key: "lobby" }, { call: "save" });
        },
      }));
      await sim.sleep(2_000);
      await node.object(Room, "lobby").open();
      work(node, never);
      const beganMs = sim.nowMs;
      await Promise.all(sim.nodes.map((each) => each.drain({ deadlineMs, acceptMs: 1_000 })));
    },
  });
  return result;
}

test.each([
  [9_000, 30_000, 1, 15],
  [9_000, 30_000, 2, 15],
  [0, 10_000, 1, 2],
])(
  "a singleton's stop of %i ms that a source has delayed can call and send to objects (%i ms, %i nodes)",
  { tags: "slow" },
  async (stopMs, deadlineMs, nodes, onStopSecond) => {
    expect(await stopsBeside(inSource, stopMs, deadlineMs, nodes)).toEqual({ saves: 9, onStopSecond });
  },
);

test.each([
  ["a source", 30_000, 15, inSource],
  ["a source", 20_000, 12, inSource],
  ["a handler", 30_000, 10, inHandler],
])(
  "after %s, a singleton's hung stop in a drain of %i ms delays onStop until second %i",
  { tags: "slow" },
  async (_what, deadlineMs, second, work) => {
    expect((await stopsBeside(work, 60_000, deadlineMs, 2)).onStopSecond).toBe(second);
  },
);

test("a backlog of a singleton's stop gets back only the time that a source took", {
  tags: "slow",
}, async () => {
  const forOneSecond: Work = (node) => inSource(node, () => new Promise((done) => setTimeout(done, 1_000)));
  expect((await stopsBeside(forOneSecond, 0, 30_000, 2, 200)).onStopSecond).toBe(11);
});

test("a process to which a delayed singleton's stop hands its work can use objects", { tags: "slow" }, () =>
  inCluster(
    async ([node], sim) => {
      const saved = vi.fn();
      const save = () => sim.sleep(8_000).then(() => node.object(Hooked, "ann").save().then(saved));
      node.host(Hooked);
      node.singleton("index", () => ({ stop: () => void inHandler(node, save) }));
      await sim.sleep(2_000);
      inSource(node, never);
      await node.drain({ acceptMs: 1_000 });
      expect(saved).toHaveBeenCalledOnce();
    },
    { logger },
  ),
);

test.each([
  [30_000, 5],
  [24_000, 4],
  [20_000, 2],
])(
  "a singleton stays for a source for 5 s, or less if stop callbacks need the time (%i ms)",
  { tags: "slow" },
  async (deadlineMs, second) => {
    await simulate({
      seeds: 1,
      nodes: 1,
      options: { logger },
      async workload(sim) {
        const [node] = sim.nodes as [ClusterNode];
        const stop = vi.fn((): number => Math.round((sim.nowMs - beganMs) / 1_000));
        node.singleton("index", () => ({ stop }));
        await sim.sleep(2_000);
        inSource(node, never);
        const beganMs = sim.nowMs;
        await node.drain({ deadlineMs, acceptMs: 1_000 });
        expect(stop).toHaveLastReturnedWith(second);
      },
    });
  },
);

test.each([
  ["drains later", true, false, ["fulfilled", "fulfilled", "fulfilled"]],
  ["drains together with a last host", false, true, ["fulfilled", "rejected", "rejected"]],
  ["drains together with a node that hosts nothing", false, false, ["rejected", "rejected", "rejected"]],
])("what a source can use of another node that %s", { tags: "slow" }, (_when, isLater, isHost, expected) =>
  inCluster(
    async ([node, other], sim) => {
      if (isHost) node.host(Hooked);
      other.host(Chat);
      other.serve(Archive);
      other.singleton("index", () => ({ handle: () => "saved" }));
      await sim.sleep(2_000);
      let outcomes: string[] = [];
      inSource(node, async () => {
        await sim.sleep(3_000);
        const uses = [
          node.object(Chat, "ann").save(),
          node.service(Archive).save(),
          node.call({ name: "index" }, "save"),
        ];
        outcomes = (await Promise.allSettled(uses)).map(({ status }) => status);
      });
      const drained = node.drain({ acceptMs: 1_000 });
      if (isLater) await drained;
      await Promise.all([drained, other.drain({ acceptMs: 1_000 })]);
      expect(outcomes).toEqual(expected);
    },
    { logger },
  ),
);

test(
  "a singleton stays for a source although another last host has a shorter deadline",
  { tags: "slow" },
  () =>
    inCluster(
      async ([node, other], sim) => {
        const stop = vi.fn((): number => Math.round((sim.nowMs - beganMs) / 1_000));
        node.host(Chat);
        other.host(Hooked);
        node.singleton("index", () => ({ stop }));
        await sim.sleep(2_000);
        inSource(node, never);
        const beganMs = sim.nowMs;
        await Promise.all([node.drain({ acceptMs: 1_000 }), other.drain({ deadlineMs: 10_000 })]);
        expect(stop).toHaveLastReturnedWith(5);
      },
      { logger },
    ),
);

test("a last host serves a handler for only 10 s, whatever the deadline", async () => {
  expect(await lastServedSecond(inHandler, Chat, 120_000, 1)).toBe(10);
});

test("onNotice can call the objects of other nodes when all nodes drain", { tags: "slow" }, () =>
  simulate({
    seeds: 3,
    setup: (node, sim) => void node.host(Chat, { store: sim.objects }),
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      await sim.sleep(2_000);
      let saved = 0;
      node.spawn(undefined, {
        async onNotice() {
          for (; saved < 20; saved += 1) await node.object(Chat, `user${saved}`).save();
        },
      });
      await Promise.all(sim.nodes.map((each) => each.drain({ acceptMs: 1_000 })));
      expect(saved).toBe(20);
    },
  }),
);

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
