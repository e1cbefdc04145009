import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import type { Simulation } from "../../../../src/testing.ts";
import { collect, counted, expectNothingLeft, inCluster, range, ticks } from "./cluster.ts";

type Step = (sim: Simulation, node: ClusterNode) => unknown;

const OUTAGES: [string, begin: Step, end: Step][] = [
  ["disconnect", (sim, node) => sim.disconnect(node), (sim, node) => sim.reconnect(node)],
  ["pause", (sim, node) => sim.pause(node), (sim, node) => sim.resume(node)],
  [
    "split",
    (sim, node) =>
      sim.partition(
        [node],
        sim.nodes.filter((other) => other !== node),
      ),
    (sim) => sim.heal(),
  ],
];

test.each(OUTAGES)("a waiting and a slow reader continue through a %s of 10 s", (_what, begin, end) =>
  inCluster(
    async ([a, b], sim) => {
      const read = collect(b.streams.read(a.streams.spawn(ticks(sim, 300))));
      const slow = b.streams.read(a.streams.spawn(counted(100), { bufferBytes: 5_000 }));
      await slow.next();
      for (const node of [a, b]) {
        await sim.sleep(3_050);
        begin(sim, node);
        await sim.sleep(10_000);
        end(sim, node);
      }
      await sim.sleep(20_000);
      expect(await read).toEqual({ items: range(300) });
      expect((await collect(slow)).items.map(Number)).toEqual(range(100, 1));
      await sim.sleep(1_000);
      expectNothingLeft(a, b);
    },
    {},
    2,
  ),
);

test.each<[string, Step, number]>([
  ["stops", (_sim, node) => node.stop(), 1_000],
  ["reaches the deadline of its drain", (_sim, node) => node.drain({ deadlineMs: 1_000 }), 1_000],
  ["is killed", (sim, node) => sim.kill(node), 14_000],
])("a node that %s fails its streams' readers, and stops being a reader", (_what, leave, withinMs) =>
  inCluster(async ([a, b], sim) => {
    const errors: unknown[] = [];
    void collect(b.streams.read(a.streams.spawn(ticks(sim, 2, 60_000)))).then(({ error }) =>
      errors.push(error),
    );
    const source = counted();
    await a.streams.read(b.streams.spawn(source)).next();
    await sim.sleep(100);
    await leave(sim, a);
    await sim.sleep(withinMs);
    expect([errors, source.isClosed]).toMatchObject([[{ code: "NODE_DOWN" }], true]);
    expectNothingLeft(b);
  }),
);

test("a waiting reader ends by return(), its signal, its node's stop and the stream's exit", () =>
  inCluster(async ([a, b, c], sim) => {
    const signals: AbortSignal[] = [];
    const stream = a.streams.spawn(({ signal }) => new Promise<never>(() => signals.push(signal)));
    const controller = new AbortController();
    const readers = [
      b.streams.read(stream),
      b.streams.read(stream, { signal: controller.signal }),
      c.streams.read(stream),
      b.streams.read(stream),
    ];
    const reads = Promise.all(readers.map(collect));
    await sim.sleep(100);
    await readers[0]?.return();
    controller.abort("enough");
    await c.stop();
    await sim.sleep(100);
    expect([a.stats().streams?.readers, signals[0]?.aborted]).toEqual([1, false]);
    stream.exit();
    expect((await reads).map(({ error }) => error)).toMatchObject([
      undefined,
      "enough",
      { code: "BUS_CLOSED" },
      { code: "NO_SUCH_PROCESS" },
    ]);
    expect(signals[0]?.aborted).toBe(true);
    expectNothingLeft(a, b);
  }));

test("a stream waits 30 s for its first reader, and lingerMs for later ones", () =>
  inCluster(async ([a, b], sim) => {
    const [unread, read] = [a.streams.spawn([1]), a.streams.spawn([1], { lingerMs: 5_000 })];
    b.streams.read(unread);
    await sim.sleep(25_000);
    await collect(b.streams.read(read));
    await sim.sleep(4_500);
    expect(a.stats().streams?.open).toBe(2);
    await sim.sleep(1_000);
    expectNothingLeft(a, b);
  }));

test("a drain waits for readers and running sources, but not for idle streams", () =>
  inCluster(async ([a, b], sim) => {
    const lingerMs = Number.POSITIVE_INFINITY;
    a.streams.spawn(counted(), { lingerMs });
    a.streams.spawn(ticks(sim, 1_000), { onNotice: (_notice, { self }) => self.exit() });
    const running = a.streams.spawn(ticks(sim, 30), { lingerMs });
    const drained = a.drain({ acceptMs: 0 }).then(() => "drained");
    await sim.sleep(2_000);
    const reader = b.streams.read(running);
    await reader.next();
    await sim.sleep(5_000);
    expect(await collect(reader)).toEqual({ items: range(30, 1) });
    expect(await Promise.race([drained, sim.sleep(1_000)])).toBe("drained");
  }));

test("a reader goes on if a pull that would make room is lost", () =>
  inCluster(async ([a, b], sim) => {
    const reader = b.streams.read(a.streams.spawn(counted(10), { bufferBytes: 1_000 }));
    await reader.next();
    await reader.next();
    sim.deafen(b, a);
    const rest = collect(reader);
    await sim.sleep(300);
    sim.heal();
    expect((await Promise.race([rest, sim.sleep(20_000)]))?.items.map(Number)).toEqual(range(10, 2));
  }));

test("a reader gets the source's error although closing the source hangs", () =>
  inCluster(async ([a, b], sim) => {
    const iterator = {
      next: () => Promise.reject(new Error("no")),
      return: () => new Promise<never>(() => {}),
    };
    const read = collect(b.streams.read(a.streams.spawn({ [Symbol.asyncIterator]: () => iterator })));
    expect(await Promise.race([read, sim.sleep(1_000)])).toMatchObject({ error: { reason: "threw" } });
  }));

test("a simulation settles while a reader waits", () =>
  inCluster(async ([a, b], sim) => {
    void collect(b.streams.read(a.streams.spawn(() => new Promise<never>(() => {}))));
    await sim.settle();
    expect(a.stats().streams?.readers).toBe(1);
  }));
