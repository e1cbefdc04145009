import { AsyncLocalStorage } from "node:async_hooks";
import { expect, onTestFinished, test, vi } from "vitest";
import { type ClusterNode, defineObject, defineService } from "../../../src/index.ts";
import type { Simulation } from "../../../src/testing.ts";
import { betweenJobs, block, keepBusy, simulateBusy } from "../../support/clocks/busy-node.ts";

type Nodes = readonly [busy: ClusterNode, idle: ClusterNode, third: ClusterNode];
type Position = Parameters<typeof keepBusy>[2];

const JOBS: [jobMs: number, position: Position][] = [
  [700, "beforeEndOfTurn"],
  [1_240, "amongTimers"],
  [2_500, "beforeEndOfTurn"],
  [2_500, "afterEndOfTurn"],
];

/** Runs the workload once the first node has begun its jobs. The first of them may be too long for a heartbeat. */
async function whileBusy(
  [jobMs, position]: (typeof JOBS)[number],
  workload: (nodes: Nodes, sim: Simulation) => Promise<void>,
  options = {},
) {
  await simulateBusy({
    seeds: 1,
    options,
    async workload(sim) {
      const nodes = sim.nodes as unknown as Nodes;
      await nodes[1].strictNames.withLock("first", () => {}, { timeoutMs: 60_000 });
      const stop = keepBusy(nodes[0], jobMs, position);
      await sim.sleep(2 * jobMs);
      await workload(nodes, sim);
      stop();
    },
  });
}

const suspicionsOf = (nodes: Nodes) => nodes.map((node) => node.stats().cluster["membership.suspicions"]);

test.each(JOBS)("M2: nodes with jobs of %i ms (%s) suspect nobody, and keep their strict names", (...job) =>
  whileBusy(job, async (nodes, sim) => {
    const [busy, , third] = nodes;
    const stop = keepBusy(third, 2_500);
    await sim.sleep(5_000);
    const before = suspicionsOf(nodes);
    const lease = await betweenJobs(busy, () =>
      busy.strictNames.register("x", busy.spawn(), { timeoutMs: 30_000 }),
    );
    await sim.sleep(40_000);
    expect([suspicionsOf(nodes), lease.isHeld()]).toEqual([before, true]);
    stop();
  }),
);

test.each(JOBS)("M2: a node with jobs of %i ms (%s) notices a killed and a frozen peer", (jobMs, position) =>
  whileBusy([jobMs, position], async ([busy, killed, frozen], sim) => {
    const isGone = ({ id }: ClusterNode) => !busy.nodes().some((node) => node.id === id);
    sim.kill(killed);
    await sim.eventually(() => isGone(killed), { withinMs: 3_000 + 8 * jobMs });
    sim.pause(frozen);
    await sim.eventually(() => isGone(frozen), { withinMs: 10_000 + 8 * jobMs });
    sim.resume(frozen);
  }),
);

test.each([[[1_000]], [[1_000, 150]], [[1_000, 300]], [[400, 400]]])(
  "M1: a busy node keeps a peer that reconnects during jobs of %j ms",
  async (jobsMs) => {
    await simulateBusy({
      seeds: 1,
      async workload(sim) {
        const [busy, peer] = sim.nodes as unknown as Nodes;
        const monitor = busy.monitor(peer.spawn().pid);
        const stop = keepBusy(busy, 40);
        for (let afterMs = 200; afterMs < 500; afterMs += 20) {
          // A job counts in full only if it follows another.
          await betweenJobs(busy, () => block(busy, 300));
          await sim.sleep(1_000);
          sim.disconnect(peer);
          const back = sim.sleep(500).then(() => sim.reconnect(peer));
          await sim.sleep(afterMs);
          for (const jobMs of jobsMs) void betweenJobs(busy, () => block(busy, jobMs));
          await Promise.all([back, sim.sleep(2_000)]);
        }
        stop();
        expect(await Promise.race([monitor.down, sim.sleep(1_000)])).toBeUndefined();
      },
    });
  },
);

test.each(JOBS)("a node with jobs of %i ms (%s) gets a free lock within eight jobs", (jobMs, position) =>
  whileBusy([jobMs, position], async ([busy]) => {
    const lock = () => busy.strictNames.withLock("x", () => "held", { timeoutMs: 8 * jobMs });
    for (let round = 0; round < 3; round += 1) expect(await betweenJobs(busy, lock)).toBe("held");
  }),
);

test.each(JOBS)("C3: a node with jobs of %i ms (%s) finds that a strict name is free", (jobMs, position) =>
  whileBusy([jobMs, position], async ([busy]) => {
    const lookup = () => busy.strictNames.lookup("x", { timeoutMs: 8 * jobMs });
    expect(await betweenJobs(busy, lookup)).toBeUndefined();
  }),
);

test.each(JOBS)("C5: a waiter with jobs of %i ms (%s) is not overtaken by idle ones", (jobMs, position) =>
  whileBusy([jobMs, position], async ([busy, ...others], sim) => {
    let isOver = false;
    const rivals = [...others, ...others].map(async (idle) => {
      while (!isOver) await idle.strictNames.withLock("x", () => sim.sleep(600), { timeoutMs: 60_000 });
    });
    const lock = () => busy.strictNames.withLock("x", () => "held", { timeoutMs: 4_000 + 8 * jobMs });
    for (let round = 0; round < 3; round += 1) expect(await betweenJobs(busy, lock)).toBe("held");
    isOver = true;
    await Promise.all(rivals);
  }),
);

// These jobs are too short to count as busy, but two of them outlast a reservation.
test.each([170, 185, 199])("C5: a waiter with jobs of %i ms is not starved by an idle one", (jobMs) =>
  whileBusy([jobMs, "beforeEndOfTurn"], async ([busy, idle], sim) => {
    let isOver = false;
    const rival = (async () => {
      while (!isOver) await idle.strictNames.withLock("x", () => sim.sleep(20));
    })();
    const lock = () => busy.strictNames.withLock("x", () => "held", { timeoutMs: 5 * jobMs });
    for (let round = 0; round < 5; round += 1) expect(await betweenJobs(busy, lock)).toBe("held");
    isOver = true;
    await rival;
  }),
);

test.each(JOBS)("C5: requests keep their order beside a waiter with jobs of %i ms (%s)", (jobMs, position) =>
  whileBusy([jobMs, position], async ([busy, ...idle], sim) => {
    const options = { timeoutMs: 60_000 };
    const lease = await idle[0].strictNames.register("x", idle[0].spawn());
    await betweenJobs(busy, () => void busy.strictNames.withLock("x", () => {}, options).catch(() => {}));
    await sim.sleep(4 * jobMs + 50);
    await lease.release();
    const order: number[] = [];
    for (const [index, node] of [...idle, ...idle, ...idle].entries()) {
      void node.strictNames.withLock("x", () => order.push(index), options).catch(() => {});
      await sim.sleep(110);
    }
    await sim.eventually(() => order.length === 6);
    expect(order).toEqual([0, 1, 2, 3, 4, 5]);
  }),
);

test.each(JOBS)("a node with jobs of %i ms (%s) sees the release of a watched strict name", (...job) =>
  whileBusy(job, async ([busy, idle], sim) => {
    const lease = await idle.strictNames.register("x", idle.spawn());
    const watch = await betweenJobs(busy, () => busy.strictNames.watch("x"));
    await sim.eventually(() => busy.strictNames.whereis("x") !== undefined);
    await lease.release();
    await sim.eventually(() => busy.strictNames.whereis("x") === undefined, { withinMs: 60_000 });
    await watch.return?.();
  }),
);

test("sends to a full service wait for its busy node", () =>
  whileBusy([2_500, "beforeEndOfTurn"], async ([busy, idle], sim) => {
    let ran = 0;
    const Work = defineService("work", { calls: { run: () => sim.sleep(10).then(() => ++ran) } });
    await betweenJobs(busy, () => void busy.serve(Work, { concurrency: 1 }));
    await sim.sleep(10_000);
    for (let sent = 0; sent < 5; sent += 1) idle.send({ service: "work" }, { call: "run", args: [] });
    await sim.eventually(() => ran === 5, { withinMs: 60_000 });
  }));

test("a busy successor gets the state of a strict singleton", () =>
  whileBusy([2_500, "beforeEndOfTurn"], async ([busy, idle], sim) => {
    const received: unknown[] = [];
    const run = (node: ClusterNode) =>
      void node.singleton(
        "job",
        ({ handed }) => {
          received.push(handed);
          return { stop: () => "state" };
        },
        { strict: true },
      );
    run(idle);
    await sim.sleep(20_000);
    await betweenJobs(busy, () => run(busy));
    await sim.sleep(20_000);
    await idle.drain();
    await sim.eventually(() => received.length === 2);
    expect(received).toEqual([undefined, "state"]);
  }));

test("C5: a waiter does not time out while it leaves a free lock to a busy node", () =>
  whileBusy([1_000, "beforeEndOfTurn"], async ([busy, idle], sim) => {
    const lease = await idle.strictNames.register("x", idle.spawn());
    await betweenJobs(busy, () => void busy.strictNames.withLock("x", () => {}).catch(() => {}));
    await sim.sleep(3_050);
    const lock = idle.strictNames.withLock("x", () => "held", { timeoutMs: 900 });
    await lease.release();
    expect(await lock).toBe("held");
  }));

test("a node's own jobs do not make its store's requests time out", () =>
  whileBusy([2_500, "beforeEndOfTurn"], async ([busy], sim) => {
    const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => ++self.state } });
    const save = sim.objects.save.bind(sim.objects);
    // Like a store on disk, it needs several turns of the event loop.
    sim.objects.save = async (...request) => {
      for (let turn = 0; turn < 3; turn += 1) await sim.sleep(1).then(() => betweenJobs(busy, () => {}));
      return save(...request);
    };
    await betweenJobs(busy, () => busy.host(Counter, { store: sim.objects }));
    expect(await betweenJobs(busy, () => busy.object(Counter, "x", { timeoutMs: 120_000 }).add())).toBe(1);
    expect(busy.stats().objects.failedSaves).toBe(0);
  }));

test("a new node meets one with jobs of 6 s if deadAfterMs is raised", () =>
  whileBusy(
    [6_000, "beforeEndOfTurn"],
    async ([busy], sim) => {
      const late = await sim.start("late");
      await sim.eventually(() => late.nodes().some(({ id }) => id === busy.id));
    },
    { failureDetection: { deadAfterMs: 60_000 } },
  ));

test("a free lock is granted at once when two busy nodes have become idle", () =>
  simulateBusy({
    seeds: 1,
    async workload(sim) {
      const [a, b] = sim.nodes as unknown as Nodes;
      await a.strictNames.withLock("x", () => {}, { timeoutMs: 60_000 });
      const stops = [keepBusy(a, 1_000), keepBusy(b, 1_000)];
      await sim.sleep(3_500);
      for (const stop of stops) stop();
      await sim.sleep(1_500);
      const lease = await a.strictNames.register("x", a.spawn());
      const second = b.strictNames.withLock("x", () => {});
      await sim.sleep(100);
      await Promise.all([lease.release(), second]);
      await sim.sleep(20);
      expect(await Promise.race([a.strictNames.withLock("x", () => "held"), sim.sleep(300)])).toBe("held");
    },
  }));

test("a node keeps its strict names while the callbacks of ten locks each block it", () =>
  simulateBusy({
    seeds: 1,
    async workload(sim) {
      const [node] = sim.nodes as unknown as Nodes;
      const lease = await node.strictNames.register("x", node.spawn(), { wait: true });
      const request = new AsyncLocalStorage<number>();
      onTestFinished(() => request.disable());
      const numbers = [...Array(10).keys()];
      const job = () => {
        block(node, 1_500);
        return request.getStore();
      };
      const lock = (number: number) => request.run(number, () => node.strictNames.withLock(`${number}`, job));
      expect(await betweenJobs(node, () => Promise.all(numbers.map(lock)))).toEqual(numbers);
      expect(lease.isHeld()).toBe(true);
    },
  }));

test("a stream gives many items between two jobs of a handler", () =>
  simulateBusy({
    seeds: 1,
    async workload(sim) {
      const [busy, idle] = sim.nodes as unknown as Nodes;
      const worker = busy.spawn(() => block(busy, 700));
      for (let job = 0; job < 100; job += 1) idle.send(worker.pid, job);
      await sim.sleep(2_000);
      const stream = await betweenJobs(busy, () => busy.streams.spawn(Array(300).keys()).pid);
      const items: number[] = [];
      for await (const item of idle.streams.read(stream, { signal: AbortSignal.timeout(29_000) }))
        items.push(item);
      expect(items).toHaveLength(300);
    },
  }));

test("a busy node does not warn that a healthy store has never answered", async () => {
  const logger = { debug() {}, info() {}, warn: vi.fn(), error() {} };
  await whileBusy(
    [2_500, "beforeEndOfTurn"],
    async ([busy], sim) => {
      const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => ++self.state } });
      for (const method of ["due", "claim"] as const) {
        const ask = sim.objects[method].bind(sim.objects) as (...request: unknown[]) => never;
        sim.objects[method] = async (...request: unknown[]) => {
          for (let turn = 0; turn < 5; turn += 1) await sim.sleep(1).then(() => betweenJobs(busy, () => {}));
          return ask(...request);
        };
      }
      await betweenJobs(busy, () => busy.host(Counter, { store: sim.objects }));
      await sim.sleep(40_000);
    },
    { logger },
  );
  expect(logger.warn.mock.calls.map(([, message]) => message).join()).not.toContain("never answered");
});

test("a node keeps its strict names while the sources of many streams compute", () =>
  simulateBusy({
    seeds: 1,
    async workload(sim) {
      const [node] = sim.nodes as unknown as Nodes;
      const lease = await node.strictNames.register("x", node.spawn(), { wait: true });
      let ended = 0;
      async function* source() {
        for (let item = 0; item < 3; item += 1) {
          yield item;
          block(node, 30);
        }
        ended += 1;
      }
      await betweenJobs(node, () => {
        for (let count = 0; count < 500; count += 1) node.streams.spawn(source(), { lingerMs: 120_000 });
      });
      await sim.eventually(() => ended === 500, { withinMs: 120_000 });
      expect(lease.isHeld()).toBe(true);
    },
  }));
