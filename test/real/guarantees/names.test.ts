import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import type { Pid } from "../../../src/index.ts";
import type { RaceOutcome } from "../../support/worker/scope-commands.ts";
import type { Worker } from "../../support/worker/worker-client.ts";
import {
  agree,
  FAST_FAILURE_DETECTION,
  holderOf,
  pidsIn,
  WorkerCluster,
} from "../../support/worker/worker-cluster.ts";

let cluster: WorkerCluster<3>;
let a: Worker;
let b: Worker;
let c: Worker;

describe("on three OS processes and a real nats-server", () => {
  beforeAll(async () => {
    cluster = await WorkerCluster.start(3);
    [a, b, c] = cluster.workers;
  });
  beforeEach(() => cluster.forget());
  afterEach(() => cluster.checkBugs());
  afterAll(() => cluster[Symbol.asyncDispose]());

  test("when nodes race to register a name, one wins and the others get NameTakenError (guarantee A1)", async () => {
    const racers = await makeRacers([a, b, c]);
    for (let round = 0; round < 4; round += 1) await race(racers, "raced-", 100);
    await expectNoClash([a, b, c]);
  });

  test("a race for a name has one winner while nodes join and leave gracefully (guarantee A1)", async () => {
    const racers = await makeRacers([a, b, c]);
    const visitor = cluster.addWorker("visitor");
    let isVisited = true;
    const visits = (async () => {
      for (let visit = 0; visit < 4; visit += 1) {
        await cluster.startNode(visitor);
        // The visiting node takes part as the arbiter of some of the names.
        await visitor.node.register(`visit-${visit}`, await visitor.node.spawn());
        await (visit % 2 === 0 ? cluster.drainNode(visitor) : cluster.stopNode(visitor));
      }
    })().finally(() => {
      isVisited = false;
    });
    while (isVisited) await race(racers, "visited-", 60);
    await visits;
    await visitor[Symbol.asyncDispose]();
    await cluster.allUp();
    await expectNoClash([a, b, c]);
  });

  test("a completed registration is immediately visible to the caller, even for a remote process (guarantee A2)", async () => {
    for (let round = 0; round < 10; round += 1) {
      const [caller, owner, third] = round % 2 === 0 ? [a, b, c] : [c, a, b];
      const [pid, other] = await owner.node.spawnMany(2);
      if (pid === undefined || other === undefined) throw new Error("two were spawned");
      const name = `at-once-${round}`;
      const registered = await caller.node.registerAndLook(name, pid, { meta: 1 });
      expect(registered.seen).toStrictEqual(registered.registration);
      expect(registered.seen).toMatchObject({ name, pid, meta: 1, node: cluster.id(owner) });
      const updated = await caller.node.updateAndLook(name, { add: 1 });
      expect(updated.seen).toMatchObject({ pid, meta: 2 });
      const transferred = await caller.node.transferAndLook(name, other);
      expect(transferred.seen).toMatchObject({ pid: other, meta: 2 });
      const own = await caller.node.spawn();
      const taken = await caller.node.reregisterAndLook(name, own, { meta: 3 });
      expect(taken.seen).toMatchObject({ pid: own, meta: 3 });
      const far = await third.node.spawn();
      const moved = await caller.node.transferAndLook(name, far);
      expect(moved.seen).toMatchObject({ pid: far, meta: 3 });
      expect(await caller.node.unregisterAndLook(name)).toBe(undefined);
    }
  });

  test("updates from all nodes succeed and are kept while a name is transferred (guarantee N5)", async () => {
    await a.node.register("moving", await a.node.spawn(), { meta: 0 });
    await a.node.settled();
    for (const to of [b, c, a, c, b, a]) {
      const pid = await to.node.spawn();
      await Promise.all([
        a.node.transfer("moving", pid),
        ...[a, b, c].map(({ node }) => node.update("moving", { add: 1 })),
      ]);
    }
    expect(await b.node.update("moving", { add: 1 })).toMatchObject({ meta: 19, node: cluster.id(a) });
  });

  test("a registration soon becomes visible on every connected node (guarantee A2)", async () => {
    const pid = await a.node.spawn();
    await a.node.register("soon", pid);
    await agree([a, b, c], (worker) => holderOf(worker, "soon"), pid);
  });

  test("waiting for replication resolves when every live node has applied this node's writes (guarantee A2)", async () => {
    const [pid, foreign] = [await a.node.spawn(), await b.node.spawn()];
    await a.node.registerMany("settled-", 300, pid, 1);
    await a.node.register("settled foreign", foreign, { meta: 1 });
    await a.node.settled();
    for (const worker of [b, c]) expect((await worker.node.namesOf(pid)).length).toBe(300);
    // The following writes need no reply from the blocked node. Only `settled` waits for it.
    const blocked = c.node.block(1_000);
    await a.node.update("settled-0", { set: 2 });
    await a.node.update("settled foreign", { set: 2 });
    await a.node.join("settled", pid);
    await a.node.settled({ timeoutMs: 20_000 });
    for (const worker of [b, c]) {
      expect((await worker.node.whereis("settled-0"))?.meta).toBe(2);
      expect((await worker.node.whereis("settled foreign"))?.meta).toBe(2);
      expect(await pidsIn(worker, "settled")).toStrictEqual([pid]);
    }
    await blocked;
    await a.node.exit(pid);
  });

  test("an exited process loses its name immediately on its node, and soon on the others (guarantee A5)", async () => {
    const names = ["exits-1", "exits-2"];
    const groups = ["exits-1", "exits-2"];
    const pid = await c.node.spawn();
    for (const name of names) await c.node.register(name, pid);
    for (const group of groups) await c.node.join(group, pid);
    await c.node.settled();
    const watch = await a.node.watchNames("exits-1");
    await a.saw("name", (seen) => seen.watch === watch && seen.event.kind === "state");
    expect(await c.node.exitAndLook(pid, names, groups)).toStrictEqual({
      held: [],
      joined: [],
      namesOf: [],
      groupsOf: [],
    });
    const { event } = await a.saw(
      "name",
      (seen) => seen.watch === watch && seen.event.kind === "unregistered",
    );
    expect(event).toMatchObject({ registration: { pid }, reason: { kind: "normal" } });
    await agree([a, b], (worker) => worker.node.namesOf(pid), []);
    await agree([a, b], (worker) => worker.node.groupsOf(pid), []);
    await a.node.unwatch(watch);
  });

  test("every node purges a killed node's names, and its restart restores none of them (guarantee A5)", async () => {
    const d = await cluster.add("d");
    const pid = await d.node.spawn();
    await d.node.registerMany("killed-", 50, pid);
    await d.node.join("killed", pid);
    await d.node.settled();
    for (const worker of [a, b, c]) await worker.node.watchNames("killed-0");
    await cluster.kill(d);
    for (const worker of [a, b, c]) {
      const { event } = await worker.saw("name", (seen) => seen.event.kind === "unregistered");
      expect(event).toMatchObject({ registration: { pid }, reason: { kind: "nodeDown" } });
    }
    const again = await cluster.add("d");
    const next = await again.node.spawn();
    await again.node.register("killed-0", next);
    await again.node.settled();
    for (const worker of [a, b, c, again]) {
      expect(await worker.node.namesOf(pid)).toStrictEqual([]);
      expect(await pidsIn(worker, "killed")).toStrictEqual([]);
      expect(await holderOf(worker, "killed-0")).toBe(next);
      expect(await holderOf(worker, "killed-1")).toBe(undefined);
    }
    await cluster.stopNode(again);
    await cluster.allUp();
  });
});

describe("with nodes that hang", () => {
  beforeAll(async () => {
    cluster = await WorkerCluster.start(3, {
      node: { failureDetection: FAST_FAILURE_DETECTION },
      proxied: true,
    });
    [a, b, c] = cluster.workers;
  });
  beforeEach(() => cluster.forget());
  afterEach(() => cluster.checkBugs());
  afterAll(() => cluster[Symbol.asyncDispose]());

  // `test/unit/cluster/arbiters.test.ts` checks in virtual time how long a hung or missing node is waited for.
  test("registering names still succeeds while one node hangs (guarantee A4)", async () => {
    const pid = await a.node.spawn();
    c.signal("SIGSTOP");
    await Promise.all(Array.from({ length: 40 }, (_, index) => a.node.register(`hung-${index}`, pid)));
    c.signal("SIGCONT");
    await agree([a, b, c], async (worker) => (await worker.node.namesOf(pid)).length, 40);
  });

  test("a registration for a process on a hung node blocks no other registration (guarantee A4)", async () => {
    const [mine, theirs] = [await a.node.spawn(), await c.node.spawn()];
    await a.node.watchNodes();
    c.signal("SIGSTOP");
    const waiting = a.node.register("waits", theirs, { timeoutMs: 1_500 });
    const meanwhile = Promise.all(
      Array.from({ length: 20 }, (_, index) => a.node.register(`meanwhile-${index}`, mine)),
    );
    await expect(waiting).rejects.toMatchObject({ code: "TIMEOUT" });
    await meanwhile;
    c.signal("SIGCONT");
    // The timed-out registration is withdrawn, and must not appear later.
    await cluster.allUp();
    await c.node.settled();
    await a.node.settled();
    await agree([a, b, c], (worker) => holderOf(worker, "waits"), undefined);
  });

  test("waiting for replication blocks on an unresponsive node until that node is declared down (guarantee A2)", async () => {
    const pid = await a.node.spawn();
    c.signal("SIGSTOP");
    try {
      await a.node.register("lags", pid);
      await expect(a.node.settled({ timeoutMs: 300 })).rejects.toMatchObject({
        code: "TIMEOUT",
        lagging: [cluster.id(c)],
      });
      await a.node.settled({ timeoutMs: 20_000 });
      expect((await a.node.nodes()).map(({ id }) => id)).not.toContain(cluster.id(c));
    } finally {
      c.signal("SIGCONT");
    }
    await cluster.allUp();
    await agree([a, b, c], (worker) => holderOf(worker, "lags"), pid);
  });

  test("a disconnected node registers names locally, and replicates them after reconnecting (guarantee A4)", async () => {
    const pid = await a.node.spawn();
    cluster.proxy(a).cut();
    await a.node.registerMany("alone-", 20, pid);
    cluster.proxy(a).heal();
    await agree([a, b, c], async (worker) => (await worker.node.namesOf(pid)).length, 20);
    await cluster.allUp();
  });
});

test("an unregister whose answer a disconnect has lost spares the next holder (guarantee A6)", async () => {
  const node = { failureDetection: { ...FAST_FAILURE_DETECTION, busGraceMs: 60_000 } };
  await using pair = await WorkerCluster.start(2, { proxied: true, node });
  const [owner, caller] = pair.workers;
  await caller.node.register("once", await owner.node.spawn());
  pair.proxy(caller).holdReplies();
  const unregistered = caller.node.unregister("once", { timeoutMs: 60_000 });
  await agree([owner], (worker) => holderOf(worker, "once"), undefined);
  pair.proxy(caller).cut();
  await pair.sees([owner], [owner]);
  const next = await owner.node.spawn();
  await owner.node.register("once", next);
  pair.proxy(caller).heal();
  expect([await unregistered, await holderOf(owner, "once")]).toEqual([true, next]);
});

interface Racer {
  readonly worker: Worker;
  readonly pid: Pid;
}

function makeRacers(workers: readonly Worker[]): Promise<readonly Racer[]> {
  return Promise.all(workers.map(async (worker) => ({ worker, pid: await worker.node.spawn() })));
}

/** All racers register the same names concurrently, and then the winners release them. */
async function race(racers: readonly Racer[], prefix: string, names: number): Promise<void> {
  const outcomes = await Promise.all(
    racers.map(async ({ worker, pid }) => ({
      worker,
      pid,
      ...(await worker.node.raceMany(prefix, names, pid)),
    })),
  );
  const winners = new Map(outcomes.flatMap(({ pid, won }) => won.map((index) => [index, pid] as const)));
  expect(outcomes.flatMap(({ failed }) => failed)).toStrictEqual([]);
  expect(outcomes.flatMap(({ won }) => won).length, "each name has one winner").toBe(names);
  expect(winners.size).toBe(names);
  for (const outcome of outcomes) expectHolders(outcome, winners);
  for (const { worker, won } of outcomes) {
    expect(await worker.node.unregisterMany(prefix, won)).toBe(won.length);
  }
}

function expectHolders({ won, lost }: RaceOutcome, winners: ReadonlyMap<number, Pid>): void {
  expect(won.length + lost.size).toBe(winners.size);
  for (const [index, holder] of lost) expect(holder).toBe(winners.get(index));
}

async function expectNoClash(workers: readonly Worker[]): Promise<void> {
  for (const worker of workers) {
    expect(worker.seen("exited")).toStrictEqual([]);
    expect((await worker.node.stats()).cluster).toMatchObject({
      "tables.clashes": 0,
      "tables.resolverRuns": 0,
    });
  }
}
