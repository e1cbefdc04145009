import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import type { NodeId, Pid } from "../../../src/index.ts";
import { eventually, pause } from "../../support/eventually.ts";
import type { Worker, WorkerEventOf } from "../../support/worker/worker-client.ts";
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

describe("monitors with short timeouts and injected network faults", () => {
  beforeAll(async () => {
    cluster = await WorkerCluster.start(3, {
      node: { failureDetection: FAST_FAILURE_DETECTION },
      proxied: true,
    });
    [a, b, c] = cluster.workers;
  });
  const watches = new Map<Worker, number>();
  beforeEach(async () => {
    for (const [worker, watch] of watches) await worker.node.unwatch(watch);
    cluster.forget();
    for (const worker of [a, b, c]) watches.set(worker, await worker.node.watchNodes());
  });
  afterEach(() => cluster.checkBugs());
  afterAll(() => cluster[Symbol.asyncDispose]());

  test("every monitor reports a process's exit exactly once, with the reason (guarantee M1)", async () => {
    const pid = await c.node.spawn();
    const monitors = new Map<Worker, readonly number[]>();
    for (const worker of [a, b, c]) {
      monitors.set(worker, [await worker.node.monitor(pid), await worker.node.monitor(pid)]);
    }
    await c.node.exit(pid, { kind: "error", error: new RangeError("it broke") });
    for (const [worker, both] of monitors) {
      for (const monitor of both) {
        const { down } = await downOf(worker, monitor);
        expect(down).toMatchObject({ pid, node: cluster.id(c), reason: { kind: "error" } });
        expect(down.reason).toMatchObject({ error: { message: "it broke" } });
        expect(await worker.node.cancelMonitor(monitor)).toBe(false);
      }
    }
    // A later restart of the node must not fire the monitors again.
    await restart(c);
    for (const [worker, both] of monitors) {
      if (worker === c) continue;
      for (const monitor of both)
        expect(worker.seen("down", ({ monitor: fired }) => fired === monitor).length).toBe(1);
    }
  });

  test("a monitor on a process that is already dead fires immediately (guarantee M1)", async () => {
    const dead = await c.node.spawn();
    await c.node.exit(dead);
    const neverWas = `${cluster.id(c)}/zzzz` as Pid;
    const ofUnknownNode = "stranger@0mwpuem8lrym6dx78/1" as Pid;
    for (const worker of [a, c]) {
      for (const target of [dead, neverWas, ofUnknownNode, { name: "nobody has it" }]) {
        const { down } = await downOf(worker, await worker.node.monitor(target));
        expect(["normal", "noSuchProcess", "nodeDown"]).toContain(down.reason.kind);
      }
    }
    const gone = { node: "stranger@0mwpuem8lrym6dx78" as NodeId };
    await downOf(a, await a.node.monitor(gone));
  });

  test("a monitor distinguishes a process on a restarted node from its predecessor (guarantee M1)", async () => {
    const old = await c.node.spawn();
    const [onPid, onNode] = [await a.node.monitor(old), await a.node.monitor({ node: cluster.id(c) })];
    const former = cluster.id(c);
    await restart(c);
    expect((await downOf(a, onPid)).down).toMatchObject({ pid: old, node: former });
    expect((await downOf(a, onNode)).down).toMatchObject({ node: former, reason: { kind: "nodeDown" } });
    // The new process has the same node name and serial number as the old one.
    const next = await c.node.spawn();
    expect(next.slice(next.lastIndexOf("/"))).toBe(`/1`);
    const [onNext, onNextNode] = [await a.node.monitor(next), await a.node.monitor({ node: cluster.id(c) })];
    await downOf(a, await a.node.monitor(old));
    await downOf(a, await a.node.monitor({ node: former }));
    await a.node.settled();
    expect(await a.node.cancelMonitor(onNextNode)).toBe(true);
    await c.node.exit(next);
    expect((await downOf(a, onNext)).down).toMatchObject({ pid: next, reason: { kind: "normal" } });
    expect(a.seen("down", ({ monitor }) => monitor === onNextNode)).toStrictEqual([]);
  });

  test.each(["watcher", "watched"] as const)(
    "a monitor reports the real reason of an exit that happened while the %s node was briefly disconnected (guarantee M1)",
    async (who) => {
      const cut = who === "watcher" ? a : c;
      const [dies, lives] = await c.node.spawnMany(2);
      if (dies === undefined || lives === undefined) throw new Error("two were spawned");
      const [onDies, onLives] = [await a.node.monitor(dies), await a.node.monitor(lives)];
      await a.node.settled();
      cluster.proxy(cut).cut();
      await c.node.exit(dies, { kind: "killed" });
      cluster.proxy(cut).heal();
      expect((await downOf(a, onDies)).down).toMatchObject({ pid: dies, reason: { kind: "killed" } });
      await cluster.allUp();
      expect(await a.node.cancelMonitor(onLives), "the other one lives").toBe(true);
      expect(downsOf(a)).toStrictEqual([]);
    },
  );

  test("a process can be monitored again after its unreachable node returns (guarantee M1)", async () => {
    const pid = await c.node.spawn("echo");
    const first = await a.node.monitor(pid);
    await frozen(c, async () => {
      expect((await downOf(a, first)).down.reason).toStrictEqual({
        kind: "nodeDown",
        node: cluster.id(c),
        cause: "silent",
      });
    });
    await cluster.allUp();
    expect(await c.node.isAlive(pid)).toBe(true);
    const second = await a.node.monitor(pid);
    expect(await a.node.call(pid, "are you there")).toBe("are you there");
    expect(a.seen("down", ({ monitor }) => monitor === second)).toStrictEqual([]);
    await c.node.exit(pid);
    expect((await downOf(a, second)).down.reason).toStrictEqual({ kind: "normal" });
    expect(a.seen("down", ({ monitor }) => monitor === first).length).toBe(1);
  });

  test("stopping a node sends no exit notifications to its own process monitors (guarantee M1)", async () => {
    const pid = await b.node.spawn();
    const [onOwn, onOther] = [await c.node.monitor(await c.node.spawn()), await c.node.monitor(pid)];
    await restart(c);
    await b.node.exit(pid);
    await c.node.settled();
    expect(c.seen("down", ({ monitor }) => monitor === onOwn || monitor === onOther)).toStrictEqual([]);
  });

  test("all nodes learn of a clean node exit from its goodbye message (guarantee M2)", async () => {
    const id = cluster.id(c);
    await cluster.stopNode(c);
    for (const worker of [a, b]) {
      const { event } = await worker.saw("node", ({ event: seen }) => seen.kind === "down");
      expect(event).toMatchObject({ node: { id }, reason: { kind: "nodeDown", cause: "left" } });
    }
    await cluster.startNode(c);
    await cluster.allUp();
  });

  test("a killed node is detected by its broken connection, and its monitors fire (guarantee M2)", async () => {
    const d = await cluster.add("d");
    const pid = await d.node.spawn();
    await d.node.register("of d", pid);
    await d.node.join("of d", pid);
    await d.node.settled();
    const id = cluster.id(d);
    const watching = await Promise.all(
      [a, b].map(async (worker) => ({
        worker,
        watches: [await worker.node.watchNames("of d"), await worker.node.watchGroups("of d")],
        monitors: [await worker.node.monitor(pid), await worker.node.monitor({ node: id })],
      })),
    );
    await cluster.kill(d);
    const reason = { kind: "nodeDown", node: id, cause: "disconnected" };
    for (const { monitors, watches, worker } of watching) {
      const purged = await worker.saw("name", ({ event }) => event.kind === "unregistered");
      const left = await worker.saw("group", ({ event }) => event.kind === "left");
      const down = await worker.saw("node", ({ event }) => event.kind === "down");
      for (const { event } of [purged, left, down]) expect(event).toMatchObject({ reason });
      for (const monitor of monitors)
        expect((await downOf(worker, monitor)).down.reason).toStrictEqual(reason);
      expect(await holderOf(worker, "of d")).toBe(undefined);
      expect(await pidsIn(worker, "of d")).toStrictEqual([]);
      for (const watch of watches) await worker.node.unwatch(watch);
    }
  });

  test.each(["hung", "cut off"] as const)(
    "a %s node is declared down, and later rejoins with its names and groups (guarantee M2)",
    async (how) => {
      const id = cluster.id(c);
      const pid = await c.node.spawn("echo");
      await c.node.register("sleeper", pid);
      await c.node.join("sleepers", pid);
      await c.node.settled();
      if (how === "hung") c.signal("SIGSTOP");
      else cluster.proxy(c).stall();
      try {
        for (const worker of [a, b]) {
          const { event } = await worker.saw("node", ({ event: seen }) => seen.kind === "down");
          expect(event).toMatchObject({ node: { id }, reason: { kind: "nodeDown", cause: "silent" } });
          const told = worker
            .seen("node")
            .flatMap(({ event: seen }) =>
              seen.kind === "suspect" || seen.kind === "down" ? [[seen.kind, seen.node.id]] : [],
            );
          expect(told).toStrictEqual([
            ["suspect", id],
            ["down", id],
          ]);
        }
        await agree([a, b], (worker) => holderOf(worker, "sleeper"), undefined);
        await agree([a, b], (worker) => pidsIn(worker, "sleepers"), []);
      } finally {
        if (how === "hung") c.signal("SIGCONT");
        else cluster.proxy(c).heal();
      }
      await cluster.allUp();
      await agree([a, b, c], (worker) => holderOf(worker, "sleeper"), pid);
      await agree([a, b, c], (worker) => pidsIn(worker, "sleepers"), [pid]);
      expect(await a.node.call({ name: "sleeper" }, "awake")).toBe("awake");
      await c.node.exit(pid);
    },
  );

  test("a node suspected of failure keeps its names and groups if it answers in time (guarantee M2)", async () => {
    const pid = await c.node.spawn();
    await c.node.register("suspected", pid);
    await c.node.settled();
    const monitor = await a.node.monitor(pid);
    await a.node.watchNames("suspected");
    await frozen(c, async () => {
      await a.saw("node", ({ event }) => event.kind === "suspect");
      expect((await a.node.nodes()).find(({ id }) => id === cluster.id(c))?.state).toBe("suspect");
      expect(await holderOf(a, "suspected")).toBe(pid);
    });
    await a.saw("node", ({ event }) => event.kind === "up");
    await cluster.allUp();
    expect([a, b, c].flatMap(downsOf)).toStrictEqual([]);
    expect(a.seen("name", ({ event }) => event.kind !== "state")).toStrictEqual([]);
    expect(await a.node.cancelMonitor(monitor)).toBe(true);
  });

  test.each(["is stopped", "blocks its event loop"] as const)(
    "a node does not declare its peers dead after it %s for longer than the failure timeout (guarantee M2)",
    async (how) => {
      const pid = await c.node.spawn();
      await c.node.register("outlived", pid);
      await c.node.settled();
      const monitor = await a.node.monitor(pid);
      const isGivenUp = (): Promise<unknown> => b.saw("node", ({ event }) => event.kind === "down");
      if (how === "is stopped") await frozen(a, async () => void (await isGivenUp()));
      else await Promise.all([a.node.block(FAST_FAILURE_DETECTION.deadAfterMs + 1_000), isGivenUp()]);
      await cluster.allUp();
      expect(downsOf(a)).toStrictEqual([]);
      expect(await holderOf(a, "outlived")).toBe(pid);
      expect(await a.node.cancelMonitor(monitor)).toBe(true);
      expect(downsOf(b)).toStrictEqual([cluster.id(a)]);
      await c.node.exit(pid);
    },
  );

  test("a call to a process known to be dead rejects immediately (guarantee M4)", async () => {
    const [dead, ofGone] = [await c.node.spawn("echo"), await c.node.spawn("echo")];
    await c.node.exit(dead);
    await expect(a.node.call(dead, 1, { timeoutMs: 20_000 })).rejects.toMatchObject({
      code: "NO_SUCH_PROCESS",
      pid: dead,
    });
    const id = cluster.id(c);
    await restart(c);
    await expect(a.node.call(ofGone, 1, { timeoutMs: 20_000 })).rejects.toMatchObject({
      code: "NODE_DOWN",
      node: id,
    });
    await expect(a.node.call({ name: "no such" }, 1)).rejects.toMatchObject({ code: "NO_SUCH_NAME" });
  });

  test("a pending call rejects when the callee or its node exits (guarantee M4)", async () => {
    const d = await cluster.add("d");
    const [ends, killed] = [await d.node.spawn("hang"), await d.node.spawn("hang")];
    const [first, second] = [
      a.node.call(ends, 1, { timeoutMs: 40_000 }),
      a.node.call(killed, 1, { timeoutMs: 40_000 }),
    ];
    await eventually(async () => (await d.node.stats()).messages.delivered >= 2);
    await d.node.exit(ends);
    await expect(first).rejects.toMatchObject({ code: "NO_SUCH_PROCESS", pid: ends });
    const id = cluster.id(d);
    await cluster.kill(d);
    await expect(second).rejects.toMatchObject({ code: "NODE_DOWN", node: id });
  });

  test("a send to a dead process is counted as undelivered (guarantee M4)", async () => {
    const [local, remote] = [await a.node.spawn(), await c.node.spawn()];
    await a.node.exit(local);
    await c.node.exit(remote);
    const before = await undelivered();
    await a.node.send(local, 1);
    await a.node.send(remote, 1);
    await a.node.send({ name: "nobody" }, 1);
    await a.node.send("stranger@0mwpuem8lrym6dx78/1" as Pid, 1);
    await eventually(async () => (await undelivered()) === before + 4);
  });
});

describe("a bus outage shorter than busGraceMs", () => {
  // A long grace period, so that the outage stays within it on a busy machine.
  const node = { failureDetection: { disconnectGraceMs: 200, busGraceMs: 120_000 } };

  test("no node is declared down during a brief bus restart (guarantee M3)", async () => {
    await using whole = await WorkerCluster.start(3, { node });
    [a, b, c] = whole.workers;
    const [stays, ends, leaves] = await c.node.spawnMany(3);
    if (stays === undefined || ends === undefined || leaves === undefined)
      throw new Error("three were spawned");
    for (const [name, pid] of [
      ["stays", stays],
      ["ends", ends],
      ["freed", leaves],
    ] as const)
      await c.node.register(name, pid);
    await c.node.join("outage", [ends, leaves]);
    await c.node.settled();
    const monitor = await a.node.monitor(ends);
    for (const worker of [a, b, c]) await worker.node.watchNodes();
    await whole.server.kill();
    const joins = await b.node.spawn();
    await b.node.join("outage", joins);
    await c.node.leave("outage", leaves);
    await c.node.exit(ends, { kind: "killed" });
    await c.node.unregister("freed");
    // More than twice the grace period for a single node's disconnect.
    await pause(500);
    expect(await holderOf(a, "stays")).toBe(stays);
    await whole.server.run();
    await agree([a, b, c], (worker) => worker.node.names(), { stays });
    await agree([a, b, c], (worker) => pidsIn(worker, "outage"), [joins]);
    expect((await downOf(a, monitor)).down.reason).toStrictEqual({ kind: "killed" });
    await whole.allUp();
    expect([a, b, c].flatMap(downsOf)).toStrictEqual([]);
    await whole.checkBugs();
  });
});

function downOf(worker: Worker, monitor: number): Promise<WorkerEventOf<"down">> {
  return worker.saw("down", (seen) => seen.monitor === monitor);
}

/** The nodes that this one has seen go down. */
function downsOf(worker: Worker): readonly NodeId[] {
  return worker.seen("node").flatMap(({ event }) => (event.kind === "down" ? [event.node.id] : []));
}

/** Restarts the worker's node under the same name. */
async function restart(worker: Worker): Promise<void> {
  await cluster.stopNode(worker);
  await cluster.startNode(worker);
  await cluster.allUp();
}

async function frozen(worker: Worker, meanwhile: () => Promise<void>): Promise<void> {
  worker.signal("SIGSTOP");
  try {
    await meanwhile();
  } finally {
    worker.signal("SIGCONT");
  }
}

async function undelivered(): Promise<number> {
  const stats = await Promise.all([a, b, c].map((worker) => worker.node.stats()));
  return stats.reduce((sum, { messages }) => sum + messages.undelivered, 0);
}
