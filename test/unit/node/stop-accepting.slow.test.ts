import { expect, test } from "vitest";
import { type ClusterNode, createPresence, createPubSub } from "../../../src/index.ts";
import { HELPER } from "../../../src/kernel/internal-symbols.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];

const WAIT = { wait: true, timeoutMs: 600_000 } as const;
const range = (length: number) => Array.from({ length }, (_, index) => index);

/** Returns the warnings. */
async function run(workload: (sim: Simulation, nodes: Nodes) => Promise<void>) {
  const lines: string[] = [];
  const warn = (_: object, message: string) => void lines.push(message);
  const options = { logger: { debug() {}, info() {}, warn, error: warn } };
  await simulate({ seed: "1", options, workload: (sim) => workload(sim, [...sim.nodes] as Nodes) });
  return lines;
}

/** Drains a node that another job keeps busy for 10 s. */
function drainBusy(sim: Simulation, node: ClusterNode, options: { acceptMs?: number } = { acceptMs: 100 }) {
  const job = node.spawn(() => sim.sleep(10_000));
  node.send(job, "job");
  return node.drain(options);
}

test("hash picks move from a busy member without a lost send", async () => {
  const warnings = await run(async (sim, [a, b, c]) => {
    const handled: unknown[] = [];
    const [old, next, sender] = [await a.scope("s"), await b.scope("s"), await c.scope("s")];
    const member = a.spawn((message) => sim.sleep(20).then(() => handled.push(message)));
    old.groups.join("work", [member, member]);
    next.groups.join(
      "work",
      b.spawn((message) => handled.push(message)),
    );
    await sim.settle();
    const drained = drainBusy(sim, a);
    for (const index of range(300)) {
      c.send(sender.groups.pick("work", { hash: `${index}` })?.pid ?? member, index);
      await sim.sleep(1);
    }
    expect(sender.groups.members("work")).toMatchObject([{ node: b.id }]);
    await drained;
    expect(handled).toHaveLength(300);
  });
  expect(warnings).toEqual([]);
});

test.each([0, 10, 1_000])("hash picks lose no send in a short drain with acceptMs %i", async (acceptMs) => {
  const warnings = await run(async (sim, [a, b, c]) => {
    let answers = 0;
    const counter = c.spawn(() => void answers++);
    for (const node of [a, b])
      node.groups.join(
        "work",
        node.spawn(() => node.send(counter, "done")),
      );
    await sim.settle();
    const drained = a.drain({ acceptMs });
    for (const index of range(300)) {
      c.send(c.groups.pick("work", { hash: `${index}` })?.pid ?? counter, index);
      await sim.sleep(1);
    }
    await drained;
    await sim.settle();
    expect(answers).toBe(300);
  });
  expect(warnings).toEqual([]);
});

test.each(["names", "strictNames"] as const)("%s move once the holder is idle", async (kind) => {
  const warnings = await run(async (sim, [a, b]) => {
    const events: string[] = [];
    const holder = a.spawn(() => sim.sleep(1_000).then(() => events.push("handled")));
    await (await a.scope("s"))[kind].register("leader", holder, WAIT);
    const takeover = (await b.scope("s"))[kind].register("leader", b.spawn(), WAIT);
    for (const index of range(2)) a.send(holder, index);
    const drained = drainBusy(sim, a);
    void takeover.then(() => events.push("moved"));
    await sim.sleep(2_300);
    expect(events).toEqual(["handled", "handled", "moved"]);
    await drained;
  });
  expect(warnings).toEqual([]);
});

test("a lease that a later acceptMs releases aborts its signal, and can notify its holder", async () => {
  const warnings = await run(async (sim, [a, b]) => {
    const notices: string[] = [];
    const holder = a.spawn(() => notices, { onNotice: ({ kind }) => void notices.push(kind) });
    const lease = await a.strictNames.register("leader", holder, { ...WAIT, onLost: "notify" });
    void b.strictNames.register("leader", b.spawn(), WAIT);
    const drained = drainBusy(sim, a, {});
    await sim.sleep(1_000);
    expect(lease.isHeld()).toBe(true);
    void a.drain({ acceptMs: 0 });
    await sim.sleep(100);
    expect(lease.signal.reason).toMatchObject({ name: "AbortError" });
    expect(await a.call(holder, 0)).toEqual(["draining", "leaseLost"]);
    await drained;
  });
  expect(warnings).toEqual([]);
});

test("locks that stand for other code stay, as do singletons", async () => {
  await run(async (sim, [a, b]) => {
    const session = a.spawn(() => {}, { [HELPER]: true } as object);
    const leases = [
      await a.strictNames.register("no handler", a.spawn(), WAIT),
      await a.strictNames.register("session", session, WAIT),
      await a.strictNames.register(
        "short",
        a.spawn(() => {}),
        { duringDrain: true },
      ),
    ];
    const takeovers = leases.map(({ name }) => b.strictNames.register(name, b.spawn(), WAIT));
    await a.names.register("marker", a.spawn());
    await a.singleton("job", () => {}).ready();
    const locked = a.strictNames.withLock("lock", (lock) => sim.sleep(2_000).then(lock.isHeld));
    const drained = drainBusy(sim, a);
    expect(await locked).toBe(true);
    expect(leases.map((lease) => lease.isHeld())).toEqual([true, true, true]);
    expect(["marker", "job"].map((name) => a.names.whereis(name)?.node)).toEqual([a.id, a.id]);
    await Promise.all([drained, ...takeovers]);
  });
});

test("names stay while all other nodes drain too", async () => {
  await run(async (sim, nodes) => {
    const [a] = nodes;
    await a.names.register(
      "log",
      a.spawn(() => "logged"),
    );
    const drains = nodes.map((node) => drainBusy(sim, node));
    await sim.sleep(2_000);
    expect(a.names.whereis("log")?.node).toBe(a.id);
    await Promise.all(drains);
  });
});

test("local work still reaches a former holder and member", async () => {
  const warnings = await run(async (sim, [a, b]) => {
    const handled: unknown[] = [];
    const log = a.spawn((message) => void handled.push(message));
    await a.names.register("log", log);
    a.groups.join("logs", log);
    const drained = drainBusy(sim, a);
    await sim.sleep(1_000);
    expect([b.names.whereis("log"), b.groups.count("logs")]).toEqual([undefined, 0]);
    a.send({ name: "log" }, "send");
    expect(a.groups.publish("logs", "publish")).toBe(1);
    expect(a.groups.publish("logs", "excluded", { except: log })).toBe(0);
    expect(a.groups.publish("logs", "elsewhere", { only: b.id })).toBe(0);
    await a.multicall({ group: "logs" }, "multicall");
    expect(handled).toEqual(["send", "publish", "multicall"]);
    expect(a.groups.pick("logs")?.pid).toBe(log.pid);
    a.groups.update("logs", log, () => "busy");
    expect(a.groups.leave("logs", log)).toBe(true);
    expect(a.groups.publish("logs", "left")).toBe(0);
    await b.names.register(
      "log",
      b.spawn(() => "successor"),
    );
    await sim.sleep(100);
    expect(await a.call({ name: "log" }, 0)).toBe("successor");
    await drained;
  });
  expect(warnings).toEqual([]);
});

test("presence and local subscriptions stay", async () => {
  await run(async (sim, [a, b]) => {
    const handled: unknown[] = [];
    const [here, there] = [createPubSub(a, { routing: "table" }), createPubSub(b, { routing: "table" })];
    here.subscribe("room", (message) => void handled.push(message));
    createPresence(here).track(
      a.spawn(() => {}),
      "room",
      "ann",
    );
    const drained = drainBusy(sim, a);
    await sim.sleep(1_000);
    here.broadcast("room", "local");
    await sim.sleep(100);
    expect(handled).toEqual(["local"]);
    expect(createPresence(there).getByKey("room", "ann")).toHaveLength(1);
    await drained;
  });
});

test("a transfer that is under way keeps its name", async () => {
  await run(async (sim, [a, b]) => {
    const successor = b.spawn();
    await a.names.register(
      "lobby",
      a.spawn(() => {}),
      { meta: "kept" },
    );
    sim.disconnect(b);
    const moved = a.names.transfer("lobby", successor);
    const drained = drainBusy(sim, a, { acceptMs: 0 });
    await sim.sleep(300);
    sim.reconnect(b);
    await Promise.all([moved, drained]);
    expect(b.names.whereis("lobby")).toMatchObject({ pid: successor.pid, meta: "kept" });
  });
});

test("steady sends to a refusing strict name wait for a late successor", async () => {
  await run(async (sim, [a, b, c]) => {
    const handled: unknown[] = [];
    const handle = (message: unknown) => handled.push(message);
    await a.strictNames.register("job", a.spawn(handle), WAIT);
    const drained = drainBusy(sim, a, { acceptMs: 1_050 });
    for (const index of range(20)) {
      b.send({ strictName: "job" }, index);
      await sim.sleep(400);
    }
    await drained;
    await c.strictNames.register("job", c.spawn(handle));
    await sim.sleep(2_000);
    expect(handled).toEqual(range(20));
  });
});

test.each([
  ["never had a waiter", { wait: false }],
  ["came through the queue", WAIT],
])("a strict name that %s stays reachable until a late standby takes it", async (_, options) => {
  const warnings = await run(async (sim, [a, b, c]) => {
    const handled: unknown[] = [];
    await a.strictNames.register(
      "log",
      a.spawn(() => "old"),
      options,
    );
    const drained = drainBusy(sim, a);
    await sim.sleep(2_000);
    expect(await a.call({ strictName: "log" }, 0)).toBe("old");
    b.send({ strictName: "log" }, "first");
    await sim.sleep(3_000);
    const standby = c.spawn((message) => void handled.push(message));
    await c.strictNames.register("log", standby, { wait: true, timeoutMs: 500 });
    await sim.sleep(1_000);
    expect(handled).toEqual(["first"]);
    await drained;
  });
  expect(warnings).toEqual([]);
});

test("a standby that was killed does not count as a waiter", async () => {
  await run(async (sim, [a, b]) => {
    const holder = a.spawn(() => {});
    const lease = await a.strictNames.register("log", holder, WAIT);
    b.strictNames.register("log", b.spawn(), WAIT).catch(() => {});
    await sim.sleep(1_000);
    sim.kill(b);
    await sim.sleep(30_000);
    const drained = drainBusy(sim, a);
    await sim.sleep(2_000);
    expect(lease.isHeld()).toBe(true);
    await drained;
  });
});

test("a leader's timer stops before the standby has its strict name", async () => {
  await run(async (sim, [a, b]) => {
    const leader = a.spawn(() => {});
    await a.strictNames.register("log", leader);
    const takeover = b.strictNames.register("log", b.spawn(), WAIT).then(() => leader.signal.aborted);
    await sim.sleep(1_000);
    const beganAtMs = sim.nowMs;
    const drained = drainBusy(sim, a);
    expect(await takeover).toBe(true);
    expect(sim.nowMs - beganAtMs).toBeLessThan(2_000);
    await drained;
  });
});

test("a strict name never moves while its holder handles a local message", async () => {
  await run(async (sim, [a, b]) => {
    const held: boolean[] = [];
    const holder = a.spawn(async () => {
      const wasHeld = lease.isHeld();
      await sim.sleep(100);
      held.push(lease.isHeld() === wasHeld);
    });
    const lease = await a.strictNames.register("log", holder, WAIT);
    const takeover = b.strictNames.register("log", b.spawn(), WAIT);
    await sim.sleep(1_000);
    const drained = drainBusy(sim, a);
    // The pauses are shorter than a round trip, so a question that begins in one is answered during the next message.
    for (const _ of range(80)) await a.call(holder, 0).then(() => sim.sleep(1));
    await Promise.all([takeover, drained]);
    expect(held).toEqual(range(80).map(() => true));
  });
});
