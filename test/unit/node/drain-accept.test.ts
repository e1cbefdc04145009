import { expect, test } from "vitest";
import { type ClusterNode, createPubSub, defineObject, defineService } from "../../../src/index.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];

const hang = () => new Promise<never>(() => {});
const range = (length: number) => Array.from({ length }, (_, index) => index);

/** Returns the warnings about drains and lost messages. */
async function run(workload: (sim: Simulation, nodes: Nodes) => Promise<void>) {
  const lines: object[] = [];
  const warn = (details: object, message: string) => {
    if (/drain|dropped/.test(message)) lines.push({ ...details, message });
  };
  const options = { logger: { debug() {}, info() {}, warn, error: warn } };
  await simulate({ seed: "1", options, workload: (sim) => workload(sim, [...sim.nodes] as Nodes) });
  return lines;
}

/** Calls `send` every 20 ms until the drain has ended, and returns how often. */
async function sendDuring(sim: Simulation, drain: Promise<unknown>, send: (index: number) => unknown) {
  let isOver = false;
  void drain.then(() => (isOver = true));
  let count = 0;
  for (; !isOver; await sim.sleep(20)) send(count++);
  return count;
}

async function holdWithStandby(
  name: string,
  holder: ClusterNode,
  standby: ClusterNode,
  handle: (message: unknown, node: ClusterNode) => unknown,
) {
  const register = (node: ClusterNode) =>
    node.strictNames.register(
      name,
      node.spawn((message) => handle(message, node)),
      { wait: true, timeoutMs: 600_000 },
    );
  await register(holder);
  register(standby).catch(() => {});
}

test.each(["pid", "group", "table", "bus"] as const)("acceptMs ends a busy drain: %s", async (kind) => {
  const warnings = await run(async (sim, [a, b]) => {
    let running = 0;
    const handle = async () => {
      running += 1;
      await sim.sleep(50);
      running -= 1;
    };
    const routing = kind === "bus" ? "bus" : "table";
    const pubsub = createPubSub(b, { routing });
    createPubSub(a, { routing }).subscribe("work", handle);
    const { pid } = a.spawn(handle);
    a.groups.join("work", pid);
    await a.settled();
    a.send(pid, 0);
    await sendDuring(sim, a.drain({ acceptMs: 200, deadlineMs: 2_000 }), (index) => {
      if (kind === "pid") b.send(pid, index);
      else if (kind === "group") b.groups.publish("work", index);
      else pubsub.broadcast("work", index);
    });
    expect(running).toBe(0);
  });
  // A member has left its group before it refuses messages.
  expect(warnings).toMatchObject(kind === "group" ? [] : [{ reason: "draining" }]);
});

test("acceptMs refuses remote calls only after onNotice has settled", async () => {
  await run(async (sim, [a, b]) => {
    const { pid } = a.spawn(() => "answer", { onNotice: () => sim.sleep(500) });
    await a.strictNames.register("job", pid, { wait: true, duringDrain: true });
    a.send(
      a.spawn(() => sim.sleep(2_000)),
      0,
    );
    void a.drain();
    const drained = a.drain({ acceptMs: 0 });
    await sim.sleep(100);
    expect(await b.call(pid, 0)).toBe("answer");
    await sim.sleep(500);
    const refusal = { code: "NODE_DOWN", outcome: "none", message: expect.stringContaining("is draining") };
    for (const to of [pid, { strictName: "job" }]) await expect(b.call(to, 0)).rejects.toMatchObject(refusal);
    expect(await a.call(pid, 0)).toBe("answer");
    expect(await a.call(b.spawn(() => "reply").pid, 0)).toBe("reply");
    await drained;
  });
});

test("acceptMs fails no call to a service, object or singleton", async () => {
  const Service = defineService("service", { calls: { get: () => 1 } });
  const Thing = defineObject("thing", { state: () => 0, calls: { get: () => 1 } });
  await run(async (sim, [a, b, c]) => {
    for (const node of [a, c]) {
      node.serve(Service);
      node.host(Thing);
      await node.singleton("job", () => ({ handle: () => 1 })).ready();
    }
    await sim.sleep(1_000);
    const callAll = (key: number) => [
      b.service(Service).get(),
      b.object(Thing, `${key}`).get(),
      b.call({ name: "job" }, 0),
    ];
    const calls = range(6).flatMap(callAll);
    const [answers] = await Promise.all([Promise.all(calls), a.drain({ acceptMs: 0 })]);
    expect(answers).toEqual(Array(18).fill(1));
  });
});

test.each([
  ["the holder finishes its mailbox", 5_000, 0],
  ["the deadline cuts the mailbox short", 400, 0],
  ["other work outlasts the deadline", 2_000, 9_000],
])("refused sends to a strict name keep their order: %s", async (_, deadlineMs, otherWorkMs) => {
  const warnings = await run(async (sim, [a, b, c]) => {
    const handled: unknown[] = [];
    let onHolder = 0;
    await holdWithStandby("job", a, c, (message, node) => {
      handled.push(message);
      onHolder += Number(node === a);
      return node === a ? sim.sleep(50) : undefined;
    });
    for (const index of range(20)) b.send({ strictName: "job" }, index);
    await sim.eventually(() => handled.length > 0);
    a.send(
      a.spawn(() => sim.sleep(otherWorkMs)),
      0,
    );
    const more = await sendDuring(sim, a.drain({ acceptMs: 100, deadlineMs }), (index) =>
      b.send({ strictName: "job" }, 20 + index),
    );
    await sim.sleep(3_000);
    expect(handled).toEqual(range(20 + more));
    expect(onHolder >= 20).toBe(deadlineMs > 400);
    expect(onHolder).toBeLessThan(28);
  });
  expect(warnings).toHaveLength(deadlineMs === 5_000 ? 0 : 1);
});

test("two draining nodes that refuse each other's sends both finish", async () => {
  const warnings = await run(async (sim, [a, b, c]) => {
    const handled: unknown[] = [];
    for (const node of [a, b]) await holdWithStandby(node.name, node, c, (message) => handled.push(message));
    const drain = (node: ClusterNode, other: ClusterNode) => {
      const work = async () => {
        await sim.sleep(200);
        node.send({ strictName: other.name }, "late");
        await sim.sleep(1_000);
      };
      node.send(node.spawn(work), 0);
      return node.drain({ acceptMs: 0, deadlineMs: 5_000 });
    };
    await Promise.all([drain(a, b), drain(b, a)]);
    await sim.sleep(1_000);
    expect(handled).toEqual(["late", "late"]);
  });
  expect(warnings).toEqual([]);
});

test.each([0, 2])("the deadline logs one warning, with %i messages queued", async (messages) => {
  const warnings = await run(async (_sim, [a]) => {
    const pubsub = createPubSub(a);
    pubsub.subscribe("work", hang);
    for (const index of range(messages + 1)) pubsub.broadcast("work", index);
    await a.drain({ deadlineMs: 500 });
  });
  const message = expect.stringContaining("acceptMs");
  expect(warnings).toMatchObject([
    { busy: ['listener (topic "work")'], message, ...(messages > 0 && { reason: "stopped", messages }) },
  ]);
});

test("a sender's calls fail at once beside its refused sends, which survive its stop()", async () => {
  await run(async (sim, [a, b, c]) => {
    const handled: unknown[] = [];
    await holdWithStandby("job", a, c, (message) =>
      message === "work" ? sim.sleep(8_000) : handled.push(message),
    );
    a.send({ strictName: "job" }, "work");
    const drained = a.drain({ acceptMs: 0 });
    await sim.sleep(20);
    for (const index of range(10)) b.send({ strictName: "job" }, index);
    await expect(b.call({ strictName: "job" }, "call")).rejects.toMatchObject({
      code: "NODE_DOWN",
      outcome: "none",
    });
    await sim.sleep(500);
    await Promise.all([b.stop(), drained]);
    await sim.sleep(2_000);
    expect(handled).toEqual(range(10));
  });
});

test.each(["drain", "stop"])(
  "a later %s() shortens the wait for held sends after acceptMs",
  async (method) => {
    await run(async (sim, [a, b, c]) => {
      await b.singleton("job", () => ({ stop: () => sim.sleep(25_000) })).ready();
      c.singleton("job", () => {});
      await sim.sleep(500);
      void b.drain();
      await sim.sleep(500);
      a.send({ name: "job" }, "held");
      void a.drain({ acceptMs: 0 });
      await sim.sleep(1_000);
      const beganAtMs = sim.nowMs;
      await (method === "stop" ? a.stop() : a.drain({ deadlineMs: 100 }));
      expect(sim.nowMs - beganAtMs).toBeLessThan(method === "stop" ? 6_000 : 1_000);
    });
  },
);

test.each([
  ["a late successor", 10, 5_000],
  ["a mailbox that outlasts the wait for a holder", 8_000, 0],
])("refused sends to a strict name survive %s", async (_, handlerMs, vacantMs) => {
  const warnings = await run(async (sim, [a, b, c]) => {
    const handled: unknown[] = [];
    const handle = (message: unknown) => handled.push(message);
    await a.strictNames.register(
      "job",
      a.spawn((message) => sim.sleep(handlerMs).then(() => handle(message))),
    );
    for (const index of range(10)) b.send({ strictName: "job" }, index);
    await sim.eventually(() => a.stats().messages.delivered >= 10);
    const drained = a.drain({ acceptMs: 0, deadlineMs: 120_000 });
    await sim.sleep(10);
    for (const index of range(10)) b.send({ strictName: "job" }, 10 + index);
    await drained;
    await sim.sleep(vacantMs);
    await c.strictNames.register("job", c.spawn(handle));
    await sim.sleep(1_000);
    expect(handled).toEqual(range(20));
  });
  expect(warnings).toEqual([]);
});

test("refused sends without a successor do not use up their sender's drain", async () => {
  const warnings = await run(async (sim, [a, b]) => {
    const holder = a.spawn(() => sim.sleep(200));
    await a.strictNames.register("job", holder);
    a.send(holder, "work");
    await sendDuring(sim, a.drain({ acceptMs: 0 }), (index) => b.send({ strictName: "job" }, index));
    await b.drain();
  });
  expect(warnings).toMatchObject([{ reason: "noReceiver", strictName: "job" }]);
});

test.each([
  ["listener", false, 0],
  ["notice", true, 0],
  ["object", false, 0],
  ["listener", false, undefined],
  ["listener", true, undefined],
])(
  "a late send to the last singleton is handled: %s, strict %s, acceptMs %s",
  async (kind, strict, acceptMs) => {
    const events: unknown[] = [];
    const warnings = await run(async (sim, [a]) => {
      const job = {
        handle: (message: unknown) => events.push(message),
        stop: () => void events.push("stop"),
      };
      await a.singleton("job", () => job, { strict }).ready();
      const work = async () => {
        await sim.sleep(2_000);
        a.send(strict ? { strictName: "job" } : { name: "job" }, "late");
      };
      if (kind === "notice") a.spawn(undefined, { onNotice: work });
      else if (kind === "object") {
        const Worker = defineObject("worker", { state: () => 0, calls: { work } });
        a.host(Worker);
        void a.object(Worker, "key").work();
      } else {
        const pubsub = createPubSub(a);
        pubsub.subscribe("work", work);
        pubsub.broadcast("work", 0);
      }
      await sim.sleep(1_000);
      await a.drain({ acceptMs });
    });
    expect(events).toEqual(["late", "stop"]);
    expect(warnings).toEqual([]);
  },
);

test.each([3_000, 30_000])(
  "a handler that awaits a singleton's stop leaves it time in a drain of %i ms",
  async (deadlineMs) => {
    const warnings = await run(async (sim, [a]) => {
      let hasStopped = false;
      const stop = () => sim.sleep(deadlineMs / 3).then(() => (hasStopped = true));
      await a.singleton("job", () => stop).ready();
      const awaitStop = async () => {
        while (!hasStopped) await sim.sleep(100);
      };
      a.send(a.spawn(awaitStop), 0);
      await a.drain({ acceptMs: 0, deadlineMs });
      expect(hasStopped).toBe(true);
    });
    expect(warnings).toEqual([]);
  },
);

test("a listener that has unsubscribed can await the drain", async () => {
  const warnings = await run(async (_sim, [a]) => {
    const pubsub = createPubSub(a);
    const subscription = pubsub.subscribe("shutdown", async () => {
      subscription.unsubscribe();
      await a.drain();
    });
    pubsub.broadcast("shutdown", 0);
    await a.closed;
  });
  expect(warnings).toEqual([]);
});

test("a kept singleton's slow stop can still call the last object host", async () => {
  await run(async (sim, [a]) => {
    let saves = 0;
    const Log = defineObject("log", { state: () => 0, calls: { save: () => ++saves } });
    a.host(Log);
    const stop = () => sim.sleep(6_000).then(() => a.object(Log, "key").save());
    await a.singleton("job", () => stop).ready();
    a.spawn(undefined, { onNotice: () => sim.sleep(6_000) });
    await a.drain({ acceptMs: 0 });
    expect(saves).toBe(1);
  });
});
