import { describe, expect, test } from "vitest";
import { type ClusterNode, createPubSub, defineObject, defineService } from "../../../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../../src/testing.ts";

const hang = () => new Promise<never>(() => {});
const PAGE = "x".repeat(100_000);
const NARROW = { bytesPerSecond: 200_000 };

/** Runs the workload on two nodes, and returns their warnings about lost messages. */
async function warningsOf(
  workload: (sim: Simulation, a: ClusterNode, b: ClusterNode) => Promise<void>,
  options: Partial<SimulateOptions> = {},
) {
  const lines: object[] = [];
  const warn = (details: object, message: string) => {
    if (/dropped|may be lost/.test(message)) lines.push({ ...details, message });
  };
  await simulate({
    ...{ seeds: 1, nodes: 2, ...options },
    options: { logger: { debug() {}, info() {}, warn, error: warn } },
    workload: (sim) => workload(sim, ...(sim.nodes as [ClusterNode, ClusterNode])),
  });
  return lines;
}

function discardedBy(node: ClusterNode) {
  return Object.fromEntries(Object.entries(node.stats().discarded ?? {}).filter(([, count]) => count > 0));
}

function repeat(times: number, run: () => void): void {
  for (let count = 0; count < times; count += 1) run();
}

test("messages without a receiver are counted without a warning", async () => {
  const warnings = await warningsOf(async (sim, a, b) => {
    const worker = a.spawn(hang);
    repeat(3, () => a.send(worker, "queued"));
    await sim.sleep(10);
    worker.exit();
    b.send(worker.pid, "ended");
    a.send({ name: "free" }, "no holder");
    await sim.sleep(100);
    expect([discardedBy(a), a.stats().messages.undelivered]).toEqual([{ noReceiver: 4 }, 4]);
  });
  expect(warnings).toEqual([]);
});

test("a full mailbox counts its sends as discarded, but not its calls, and warns once", async () => {
  const warnings = await warningsOf(async (sim, a) => {
    const worker = a.spawn(hang, { mailbox: 1 });
    a.send(worker, "running");
    await sim.sleep(10);
    repeat(4, () => a.send(worker, "more"));
    await expect(a.call(worker, "call")).rejects.toMatchObject({ code: "LIMIT_EXCEEDED" });
    expect(discardedBy(a)).toEqual({ mailboxFull: 3 });
    expect(a.stats().messages).toMatchObject({ mailboxFull: 4, undelivered: 0 });
    worker.exit();
  });
  expect(warnings).toMatchObject([{ reason: "mailboxFull", limit: "mailbox", allowed: 1 }]);
});

test("a node warns of the mailbox of a process that loses a clash", async () => {
  const warnings = await warningsOf(async (sim, a, b) => {
    sim.partition([a], [b]);
    await a.names.register("leader", a.spawn());
    await sim.sleep(15_000);
    const loser = b.spawn(hang);
    await b.names.register("leader", loser);
    repeat(4, () => b.send(loser, "work"));
    sim.heal();
    await loser.exited;
    expect(discardedBy(b)).toEqual({ receiverEnded: 3 });
  });
  expect(warnings).toMatchObject([{ reason: "receiverEnded", messages: 3 }]);
});

test.each([
  ["a drain that reaches its deadline", (node: ClusterNode) => node.drain({ deadlineMs: 1_000 })],
  ["stop()", (node: ClusterNode) => node.stop()],
])("%s logs the total of all dropped mailboxes", async (_, end) => {
  const warnings = await warningsOf(async (sim, a) => {
    for (const worker of [a.spawn(hang), a.spawn(hang)]) repeat(4, () => a.send(worker, "work"));
    await sim.sleep(10);
    await end(a);
  });
  expect(warnings).toMatchObject([{ reason: "stopped", messages: 6 }]);
});

test("a node warns of the messages that it had queued for a killed node", async () => {
  const warnings = await warningsOf(async (sim, a, b) => {
    const { pid } = b.spawn(() => {});
    repeat(30, () => a.send(pid, PAGE));
    sim.kill(b);
    await sim.eventually(() => a.nodes().length === 1);
    expect(discardedBy(a)).toEqual({ nodeDown: a.stats().messages.undelivered });
  }, NARROW);
  expect(warnings).toMatchObject([{ reason: "nodeDown" }]);
});

test.each([
  [9_000, ["work"], []],
  [11_500, [], [{ reason: "nodeDown" }]],
])("queued messages last for busGraceMs: an outage of %i ms", async (outageMs, delivered, expected) => {
  const got: unknown[] = [];
  const warnings = await warningsOf(async (sim, a, b) => {
    const worker = b.spawn((message) => got.push(message));
    await b.names.register("worker", worker);
    b.groups.join("workers", worker);
    await b.settled();
    const lookUp = () => [a.names.whereis("worker")?.pid, a.groups.count("workers")];
    for (const node of [a, b]) sim.disconnect(node);
    await sim.sleep(10);
    expect(lookUp()).toEqual([worker.pid, 1]);
    a.send({ name: "worker" }, "work");
    await sim.sleep(outageMs);
    sim.heal();
    await sim.sleep(3_000);
    expect(lookUp()).toEqual([worker.pid, 1]);
  });
  expect([got, warnings]).toMatchObject([delivered, expected]);
});

const FAULTS = {
  "a crash": (sim: Simulation, _a: ClusterNode, b: ClusterNode) => sim.kill(b),
  "a split": (sim: Simulation, a: ClusterNode, b: ClusterNode) => sim.partition([a], [b]),
  "an outage": (sim: Simulation, ...nodes: ClusterNode[]) => {
    for (const node of nodes) sim.disconnect(node);
  },
};

describe.each(Object.entries(FAULTS))("in %s", (fault, cause) => {
  test("sends to a node that is already down count as noReceiver, and broadcasts do not count", async () => {
    const warnings = await warningsOf(async (sim, a, b) => {
      const worker = b.spawn(() => {});
      await b.names.register("worker", worker);
      b.groups.join("workers", worker);
      createPubSub(b).subscribe("news", worker);
      await b.settled();
      cause(sim, a, b);
      await sim.eventually(() => a.nodes().length === 1);
      a.groups.publish("workers", "work");
      createPubSub(a).broadcast("news", "work");
      a.send(worker.pid, "work");
      a.send({ name: "worker" }, "work");
      await expect(a.call({ name: "worker" }, "work")).rejects.toMatchObject({ code: "NO_SUCH_NAME" });
      await sim.sleep(1_000);
      expect(discardedBy(a)).toEqual({ noReceiver: 2 });
      sim.heal();
    });
    expect(warnings).toEqual([]);
  });

  test("a send to a strict name counts as nodeDown only while its holder keeps the lease", async () => {
    await warningsOf(async (sim, a, b) => {
      await b.strictNames.register("leader", b.spawn(hang));
      cause(sim, a, b);
      await sim.sleep(20_000);
      a.send({ strictName: "leader" }, "work");
      await sim.sleep(1_000);
      expect(discardedBy(a)).toEqual(fault === "a crash" ? { noReceiver: 1 } : { nodeDown: 1 });
      sim.heal();
    });
  });
});

test.each(["a crash", "a split"] as const)(
  "in %s, unconfirmed sends to a service and an object count as nodeDown, with warnings",
  async (fault) => {
    const warnings = await warningsOf(async (sim, a, b) => {
      b.serve(defineService("mail", { calls: { post() {} } }));
      b.host(defineObject("cart", { state: () => 0, calls: { add() {} } }));
      await sim.sleep(1_000);
      FAULTS[fault](sim, a, b);
      a.send({ service: "mail" }, { call: "post", args: [] });
      a.send({ object: "cart", key: "ann" }, { call: "add", args: [] });
      await sim.sleep(10_000);
      expect(discardedBy(a)).toEqual({ nodeDown: 2 });
    });
    expect(warnings).toMatchObject([{ reason: "nodeDown" }, { reason: "nodeDown" }]);
  },
);

test("a node that stops without the bus logs how many sends it drops", async () => {
  const warnings = await warningsOf(async (sim, a, b) => {
    const { pid } = b.spawn(() => {});
    sim.disconnect(a);
    await sim.sleep(10);
    repeat(5, () => a.send(pid, "work"));
    await a.stop();
  });
  expect(warnings).toMatchObject([{ reason: "stopped", messages: 5 }]);
});

test("a node warns if it stops before the bus has confirmed its backlog", async () => {
  const warnings = await warningsOf(async (_sim, a, b) => {
    const { pid } = b.spawn(() => {});
    repeat(30, () => a.send(pid, PAGE));
    await a.drain({ deadlineMs: 1_000 });
  }, NARROW);
  expect(warnings).toMatchObject([{ message: expect.stringContaining("before the bus confirmed") }]);
});

test.each(["table", "bus"] as const)(
  "a drain sends the last broadcasts of a handler with routing %s",
  async (routing) => {
    const warnings = await warningsOf(async (sim, a, b) => {
      let received = 0;
      createPubSub(b, { routing }).subscribe("pages", () => (received += 1));
      const topics = createPubSub(a, { routing });
      for (const node of [b, a]) await node.settled();
      const worker = a.spawn(async () => {
        await sim.sleep(1_000);
        repeat(30, () => topics.broadcast("pages", PAGE));
      });
      a.send(worker, "export");
      await a.drain();
      await sim.eventually(() => received === 30, { withinMs: 3_000 });
    }, NARROW);
    expect(warnings).toEqual([]);
  },
);

test("a node that ends logs the totals that its rate-limited warnings left out", async () => {
  const lines: object[] = [];
  await simulate({
    ...{ seeds: 1, nodes: 1 },
    options: {
      logger: { debug() {}, info: (details: object) => lines.push(details), warn() {}, error() {} },
    },
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      const worker = node.spawn(() => {}, { mailbox: 1 });
      repeat(50, () => node.send(worker, "burst"));
      await node.drain();
    },
  });
  expect(lines.filter((line) => "discarded" in line)).toMatchObject([{ discarded: { mailboxFull: 49 } }]);
});
