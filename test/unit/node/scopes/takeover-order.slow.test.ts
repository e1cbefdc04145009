import { expect, test } from "vitest";
import { type ClusterNode, keepNewest, keepOldest, type Notice } from "../../../../src/index.ts";
import type { Simulation } from "../../../../src/testing.ts";
import { onThreeNodes } from "../three-nodes.ts";

/** Enough for each node to be the arbiter of some. */
const NAMES = Array.from({ length: 9 }, (_, index) => `device:${index}`);

function connect(node: ClusterNode) {
  const notices: Notice[] = [];
  const { pid, signal } = node.spawn(() => {}, { onNotice: (notice) => void notices.push(notice) });
  return { pid, notices, signal };
}

type Connection = ReturnType<typeof connect>;

function takeAll(caller: ClusterNode, { pid }: Connection, options = {}) {
  return Promise.all(NAMES.map((name) => caller.names.reregister(name, pid, options)));
}

async function split(sim: Simulation): Promise<void> {
  sim.partition(...sim.nodes.map((node) => [node]));
  await sim.eventually(() => sim.nodes.every((node) => node.nodes().length === 1));
}

async function expectTakeover(sim: Simulation, former: Connection, next: Connection): Promise<void> {
  sim.heal();
  await sim.settle();
  for (const { names } of sim.nodes) expect(names.namesOf(next.pid).toSorted()).toEqual(NAMES);
  expect(former.notices).toMatchObject(NAMES.map(() => ({ kind: "nameTakenOver", by: next.pid })));
  expect([former.signal.aborted, next.notices]).toEqual([false, []]);
}

test.each([
  ["register", 500],
  ["register", 2_000],
  ["reregister", 2_000],
  ["reregister", 20_000],
] as const)("reregister replaces the holder of a %s whose node is away for %i ms", (method, awayMs) =>
  onThreeNodes(async ([a, b], sim) => {
    const [former, next] = [connect(a), connect(b)];
    for (const name of NAMES) await a.names[method](name, former.pid);
    await a.settled();
    sim.disconnect(a);
    await sim.sleep(awayMs);
    await takeAll(b, next);
    await expectTakeover(sim, former, next);
  }),
);

test.each([
  ["its own", 300],
  ["its own", 2_500],
  ["its own", 6_000],
  ["another node's", 300],
] as const)("a reregister for %s process that is delayed by %i ms yields to a later one", (whose, delayMs) =>
  onThreeNodes(async ([a, b, c], sim) => {
    const [former, next] = [connect(whose === "its own" ? a : c), connect(b)];
    for (const node of [b, c]) sim.clog(a, node, delayMs);
    const earlier = takeAll(a, former);
    await sim.sleep(100);
    await takeAll(b, next);
    expect(await earlier).toMatchObject(NAMES.map((name) => ({ name, pid: former.pid })));
    sim.heal();
    await sim.eventually(() => former.notices.length === NAMES.length);
    await expectTakeover(sim, former, next);
  }),
);

test("one node's reregister calls keep their order within a millisecond", () =>
  onThreeNodes(async ([a, b], sim) => {
    const [former, next] = [connect(b), connect(a)];
    await Promise.all([takeAll(a, former), takeAll(a, next)]);
    await expectTakeover(sim, former, next);
  }));

test.each([0, 5_000, 7_200_000])("a clock that is %i ms ahead does not pin a name", (aheadMs) =>
  onThreeNodes(async ([a, b], sim) => {
    const [former, next] = [connect(a), connect(b)];
    for (const name of NAMES) {
      sim.skew(a, aheadMs);
      await a.names.reregister(name, former.pid);
      await b.names.reregister(name, next.pid);
    }
    await expectTakeover(sim, former, next);
  }),
);

test("a holder's own reregister beats an earlier one that it has not seen", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const [holder, rival] = [connect(a), connect(b)];
    await takeAll(a, holder);
    await a.settled();
    for (const node of [b, c]) sim.clog(node, a, 500);
    const earlier = takeAll(b, rival);
    await sim.sleep(100);
    await Promise.all([earlier, takeAll(a, holder)]);
    sim.heal();
    await sim.settle();
    expect(c.names.namesOf(holder.pid).toSorted()).toEqual(NAMES);
  }));

test("a takeover stays with the name in a transfer", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const [former, local, next] = [connect(a), connect(b), connect(c)];
    sim.partition([a], [b, c]);
    await sim.eventually(() => a.nodes().length === 1 && b.nodes().length === 2);
    await takeAll(a, former);
    await sim.sleep(100);
    await takeAll(b, connect(b));
    for (const { pid } of [local, next]) for (const name of NAMES) await b.names.transfer(name, pid);
    await expectTakeover(sim, former, next);
  }));

test("a register after the reregister loses the clash, and exits", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const [former, taker, late] = [connect(a), connect(b), connect(c)];
    await split(sim);
    for (const name of NAMES) await a.names.register(name, former.pid);
    await sim.sleep(100);
    await takeAll(b, taker);
    await sim.sleep(100);
    await c.names.register("device:0", late.pid);
    await expectTakeover(sim, former, taker);
    expect(late.signal.aborted).toBe(true);
  }));

test.each([
  ["keepOldest", "the call", { resolve: keepOldest }, {}],
  ["keepOldest", "the node", {}, { resolve: keepOldest }],
  ["keepNewest", "the call", { resolve: keepNewest }, {}],
])("%s of %s decides a clash of two reregister calls", (resolver, _whose, ofCall, ofNode) =>
  onThreeNodes(async ([a, b], sim) => {
    const [older, newer] = [connect(a), connect(b)];
    await split(sim);
    await takeAll(a, older, ofCall);
    await sim.sleep(100);
    await takeAll(b, newer, ofCall);
    sim.heal();
    await sim.settle();
    expect([older.signal.aborted, newer.signal.aborted]).toEqual([
      resolver === "keepNewest",
      resolver === "keepOldest",
    ]);
  }, ofNode),
);

test("reregister replaces a singleton whose node is away", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    await a.singleton("job", () => {}).ready();
    await split(sim);
    const { pid } = await b.names.reregister("job", b.spawn());
    sim.heal();
    await sim.settle();
    expect(c.names.whereis("job")?.pid).toBe(pid);
  }));

test.each([1_500, 2_500, 6_000])(
  "a reregister made %i ms before a reconnect yields to a later one",
  (awayMs) =>
    onThreeNodes(async ([a, b, c], sim) => {
      const [first, former, next] = [connect(b), connect(a), connect(c)];
      await takeAll(b, first);
      await sim.settle();
      sim.disconnect(a);
      const earlier = takeAll(a, former);
      await sim.sleep(awayMs / 2);
      const later = takeAll(c, next);
      await sim.sleep(awayMs / 2);
      sim.reconnect(a);
      await Promise.all([earlier, later]);
      await expectTakeover(sim, former, next);
    }),
);
