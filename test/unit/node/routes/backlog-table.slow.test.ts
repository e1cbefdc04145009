import { describe, expect, test } from "vitest";
import { type ClusterNode, LimitExceededError, type Pid } from "../../../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../../src/testing.ts";

// Checks kind of name × backlog × event. In each simulation, the old holder's node, the next one's and a third all send.

type Nodes = [ClusterNode, ClusterNode, ClusterNode];
type Message = { readonly sender: number; readonly index: number };

const KINDS = ["strict name", "singleton", "strict singleton", "family job"] as const;
const EVENTS = ["move", "holder drains", "sender drains, then holder", "both drain"] as const;
const BACKLOGS = {
  slow: { count: 8, bytes: 0, handleMs: 600, bytesPerSecond: 10_000_000 },
  // Several times the outbox, and longer on the link than `limits.callMs`.
  large: { count: 40, bytes: 20_000, handleMs: 100, bytesPerSecond: 300_000 },
};
const LIMITS = { outboundBytes: 200_000, callMs: 1_000 };

/** Returns the reasons of the warnings about discarded messages. */
async function run(
  workload: (sim: Simulation, nodes: Nodes) => Promise<void>,
  more: Partial<SimulateOptions> = {},
  limits = {},
) {
  const reasons = new Set<unknown>();
  const warn = (details: object) =>
    void ("messages" in details && "reason" in details && reasons.add(details.reason));
  const options = { limits, logger: { debug() {}, info() {}, warn, error() {} } };
  await simulate({ seed: "1", ...more, options, workload: (sim) => workload(sim, [...sim.nodes] as Nodes) });
  return [...reasons];
}

/** Gives the name to `old`, and has `next` wait for it. Returns a function that moves it. */
async function host(kind: (typeof KINDS)[number], [old, next]: Nodes, handle: (message: unknown) => unknown) {
  if (kind === "strict name") {
    const lease = await old.strictNames.register("job:1", old.spawn(handle), { wait: true });
    next.strictNames
      .register("job:1", next.spawn(handle), { wait: true, timeoutMs: 600_000 })
      .catch(() => {});
    return () => lease.release();
  }
  const start = (node: ClusterNode) =>
    kind === "family job"
      ? node.singletons("job", () => ({ handle }), { keys: ["1"] })
      : node.singleton("job:1", () => ({ handle }), { strict: kind === "strict singleton" });
  const first = start(old);
  await ("ready" in first ? first.ready() : first.refresh());
  start(next);
  return () => first.leave();
}

describe.each(KINDS)("a %s", (kind) => {
  const to = kind.startsWith("strict") ? { strictName: "job:1" } : { name: "job:1" };
  const rows = EVENTS.flatMap((event) =>
    (["slow", "large"] as const).map((backlog) => [backlog, event] as const),
  );

  test.each(rows)("D1: handles a %s backlog in order: %s", async (backlog, event) => {
    const { bytes, bytesPerSecond, count, handleMs } = BACKLOGS[backlog];
    const handled: number[][] = [[], [], []];
    const workload = async (sim: Simulation, nodes: Nodes) => {
      const [old, , third] = nodes;
      const move = await host(kind, nodes, async (message) => {
        await sim.sleep(handleMs);
        handled[(message as Message).sender]?.push((message as Message).index);
      });
      await sim.sleep(300);
      const produce = async (node: ClusterNode, sender: number) => {
        for (let index = 0; index < count; ) {
          try {
            node.send(to, { sender, index, data: new Uint8Array(bytes) });
            index += 1;
          } catch (error) {
            if (!(error instanceof LimitExceededError)) throw error;
            await sim.sleep(200);
          }
        }
      };
      await Promise.all(nodes.map(produce));
      await sim.sleep(100);
      if (event === "sender drains, then holder") await third.drain();
      await Promise.all([event === "move" ? move() : old.drain(), event === "both drain" && third.drain()]);
      for (let second = 0; second < 40 && handled.flat().length < 3 * count; second += 1)
        await sim.sleep(1_000);
    };
    expect(await run(workload, { bytesPerSecond }, LIMITS)).toEqual([]);
    const all = Array.from({ length: count }, (_, index) => index);
    expect(handled).toEqual([all, all, all]);
  });
});

test("N1: sends during a slow start may exceed the mailbox", async () => {
  let handled = 0;
  const workload = async (sim: Simulation, [a, b]: Nodes) => {
    a.singleton("job", () => sim.sleep(2_000).then(() => ({ handle: () => (handled += 1) })));
    await sim.sleep(500);
    for (let index = 0; index < 50; index += 1) b.send({ name: "job" }, index);
    await sim.sleep(2_000);
  };
  await run(workload, {}, { mailbox: 10 });
  expect(handled).toBe(50);
});

test("N3: flushed() outlasts a slow move, unless it has a timeout", async () => {
  await run(async (sim, [a, b, c]) => {
    for (const node of [a, b])
      await node.singleton("job", () => ({ handle() {}, stop: () => sim.sleep(8_000) })).ready();
    void a.drain();
    await sim.sleep(200);
    c.send({ name: "job" }, 1);
    await expect(c.flushed({ timeoutMs: 100 })).rejects.toMatchObject({ code: "TIMEOUT" });
    await c.flushed();
  });
});

test.each([
  ["all held sends expire", 90_000],
  ["only the older send expires", 70_000],
])("flushed() rejects if %s", async (_, stopMs) => {
  await run(async (sim, [a, b, c]) => {
    const job = a.singleton("job", () => ({ handle() {}, stop: () => sim.sleep(stopMs) }));
    await job.ready();
    await b.singleton("job", () => ({ handle() {} })).ready();
    const left = job.leave();
    await sim.sleep(200);
    c.send({ name: "job" }, 1);
    await sim.sleep(20_000);
    c.send({ name: "job" }, 2);
    await expect(c.flushed()).rejects.toMatchObject({ code: "TIMEOUT" });
    await left;
    c.send({ name: "job" }, 3);
    await c.flushed();
  });
});

test("D1: sends outlast an outage of the lease servers, but do not use up a drain", async () => {
  const handled: unknown[] = [];
  const workload = async (sim: Simulation, [a, b, c]: Nodes) => {
    await a.strictNames.register(
      "x",
      a.spawn((message) => handled.push(message)),
    );
    for (const server of sim.leases.servers) for (const { id } of [b, c]) sim.leases.cut(server, id);
    b.send({ strictName: "x" }, "stays");
    c.send({ strictName: "x" }, "drains");
    await c.drain({ deadlineMs: 120_000 });
    sim.heal();
    await sim.eventually(() => handled.length > 0);
  };
  expect([await run(workload, {}, LIMITS), handled]).toEqual([["stopped"], ["stays"]]);
});

test.each([
  ["release", ["noReceiver"]],
  ["exit", []],
])("D1: a strict name's backlog without a successor is counted: %s", async (end, warnings) => {
  const workload = async (sim: Simulation, [a, b]: Nodes) => {
    const holder = a.spawn(() => sim.sleep(500));
    const lease = await a.strictNames.register("x", holder);
    for (const message of [1, 2, 3]) b.send({ strictName: "x" }, message);
    await sim.sleep(200);
    await (end === "exit" ? holder.exit() : lease.release());
    await sim.eventually(() => b.stats().discarded?.noReceiver === 2);
  };
  expect(await run(workload)).toEqual(warnings);
});

test("D1: a singleton that leaves reports the sends to its pid", async () => {
  const workload = async (sim: Simulation, [a, b]: Nodes) => {
    const job = a.singleton("job", () => ({ handle: () => sim.sleep(1_000) }));
    await job.ready();
    for (const message of [1, 2, 3, 4]) b.send(job.holder as Pid, message);
    await sim.sleep(100);
    await job.leave();
    expect(a.stats().discarded?.receiverEnded).toBe(3);
  };
  expect(await run(workload)).toEqual(["receiverEnded"]);
});

test("N3: a draining holder of a strict name returns the sends that are on their way", async () => {
  let handled = 0;
  const workload = async (sim: Simulation, nodes: Nodes) => {
    await host("strict name", nodes, () => (handled += 1));
    for (let index = 0; index < 40; index += 1) {
      if (index === 10) void nodes[0].drain();
      nodes[2].send({ strictName: "job:1" }, new Uint8Array(40_000));
      await sim.sleep(50);
    }
    await sim.eventually(() => handled === 40);
  };
  expect(await run(workload, { bytesPerSecond: 400_000 })).toEqual([]);
});

test("D1: a stopping sender passes on the sends that a former holder returns slowly", async () => {
  await simulate({
    ...{ seeds: 1, bytesPerSecond: 250_000, delayMs: [0.2, 1] },
    async workload(sim) {
      const [former, next, sender] = sim.nodes as [ClusterNode, ClusterNode, ClusterNode];
      let begun = 0;
      const handle = () => {
        begun += 1;
        return sim.sleep(begun === 1 ? 10_000 : 0);
      };
      const lease = await former.strictNames.register("printer", former.spawn(handle), { wait: true });
      const granted = next.strictNames.register("printer", next.spawn(handle), { wait: true });
      for (let sent = 0; sent < 6; sent += 1) sender.send({ strictName: "printer" }, new Uint8Array(80_000));
      await sender.flushed();
      await Promise.all([lease.release(), granted]);
      await sim.sleep(800);
      await sender.stop();
      await sim.sleep(12_000);
      expect(begun).toBe(6);
    },
  });
});
