import { expect, test } from "vitest";
import type { ClusterNode, PermitOptions } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];
type Ask = (node: ClusterNode, label: string, workMs?: number, options?: object) => Promise<unknown>;

const logger = { debug() {}, info() {}, warn() {}, error() {} };

/** `ask` takes the lock, as a writer if the label begins with "w". `begun` has the labels of the callbacks so far. */
async function run(
  permits: number,
  workload: (sim: Simulation, nodes: Nodes, ask: Ask, begun: string[]) => Promise<void>,
) {
  await simulate({
    seeds: 1,
    options: { logger },
    async workload(sim) {
      const nodes = [...sim.nodes] as Nodes;
      for (const node of nodes) await node.strictNames.withLock("warm-up", () => {});
      const begun: string[] = [];
      const ask: Ask = (node, label, workMs = 0, options = {}) => {
        const take = label.startsWith("w") ? "all" : undefined;
        const all: PermitOptions = { permits, take, timeoutMs: 600_000, ...options };
        const work = async () => {
          begun.push(label);
          if (workMs > 0) await sim.sleep(workMs);
          return "ran";
        };
        return node.strictNames.withLock("api", work, all).catch((error) => error.code ?? error);
      };
      await workload(sim, nodes, ask, begun);
    },
  });
}

/** The most callers that asked after one caller, and began before it. Labels count in the order of asking. */
function mostOvertakers(begun: readonly string[]): number {
  const order = begun.map(Number);
  return Math.max(...order.map((own, at) => order.slice(0, at).filter((other) => other > own).length));
}

test.each([
  { permits: 1, workMs: 50, free: 1 },
  { permits: 5, workMs: 0, free: 5 },
  { permits: 5, workMs: 200, free: 5 },
  { permits: 20, workMs: 200, free: 20 },
  { permits: 6, workMs: 50, free: 1 },
])("K10: nodes keep the order within a round, with $free of $permits permits for $workMs ms", (given) =>
  run(given.permits, async (sim, nodes, ask, begun) => {
    const { free, permits, workMs } = given;
    const holders = Array.from({ length: permits }, (_, at) =>
      ask(sim.pick(nodes), "holder", at < free ? 3_000 : 12_000),
    );
    await sim.eventually(() => begun.length === permits);
    begun.length = 0;
    const calls = [];
    for (let at = 0, node = nodes[0]; at < 90; at += 1) {
      if (sim.random() < 0.15) node = sim.pick(nodes);
      calls.push(ask(node, String(at), workMs * (0.5 + sim.random())));
      await sim.sleep(10);
    }
    await Promise.all([...holders, ...calls]);
    expect(begun).toHaveLength(90);
    expect(mostOvertakers(begun)).toBeLessThanOrEqual(permits);
  }),
);

test("K10: permits that are released together do not all go to one node", () =>
  run(5, async (sim, nodes, ask, begun) => {
    const writer = await nodes[0].strictNames.lock("api", { permits: 5, take: "all" });
    const calls = [];
    for (let at = 0; at < 30; at += 1) {
      calls.push(ask(nodes[at % 3] as ClusterNode, String(at), 1_000));
      await sim.sleep(20);
    }
    await Promise.all([writer.release(), ...calls]);
    expect(mostOvertakers(begun)).toBeLessThanOrEqual(5);
  }));

test.each([
  { before: "was served", timeoutMs: 600_000 },
  { before: "gave up", timeoutMs: 2_000 },
])("K10: a late caller does not get the place of its node's caller that $before", ({ timeoutMs }) =>
  run(20, async (sim, [a, b], ask, begun) => {
    const writer = await a.strictNames.lock("api", { permits: 20, take: "all" });
    const calls = [ask(a, "first", 1_000, { timeoutMs })];
    await sim.sleep(250);
    for (let count = 0; count < 100; count += 1) calls.push(ask(b, "backlog", 1_000));
    await sim.sleep(250);
    calls.push(ask(a, "late"));
    await sim.sleep(3_000);
    await Promise.all([writer.release(), ...calls]);
    expect(begun.slice(begun.indexOf("late") + 1).length).toBeLessThanOrEqual(20);
  }),
);

test.each([30_000, -30_000])("K10: the order holds with a wall clock that is off by %i ms", (byMs) =>
  run(3, async (sim, [a, b, c], ask, begun) => {
    sim.skew(b, byMs);
    await sim.sleep(3_000);
    const calls = [];
    for (const node of [a, b, c, b, a]) {
      for (let count = 0; count < 8; count += 1) calls.push(ask(node, String(calls.length), 3_000));
      await sim.sleep(2_000);
    }
    await Promise.all(calls);
    expect(mostOvertakers(begun)).toBeLessThanOrEqual(3);
  }),
);

test.each([0, 30_000, 3_600_000])(
  "K11: no caller passes a writer, nor a writer any (skew: %i ms)",
  (skewMs) =>
    run(4, async (sim, nodes, ask, begun) => {
      sim.skew(nodes[1], skewMs);
      // A node takes the jump for a sleep, and opens new sessions.
      await sim.sleep(5_000);
      const calls = [ask(nodes[0], "w", 3_000)];
      calls.push(ask(nodes[0], "w0"));
      const asked = ["w", "w0"];
      for (let writers = 0; asked.length < 50; ) {
        await sim.sleep(40);
        const label = sim.random() < 0.3 ? `w${++writers}` : `after ${writers}`;
        asked.push(label);
        calls.push(ask(sim.pick(nodes), label, sim.pick([0, 0, 100])));
      }
      await Promise.all(calls);
      expect(begun).toEqual(asked);
      await sim.eventually(() => nodes.every(({ groups }) => groups.list().length === 0));
    }),
);

test("K11: a writer lets the backlog of readers on other nodes go first", () =>
  run(3, async (sim, [a, b, c], ask, begun) => {
    const calls = [];
    for (let count = 0; count < 30; count += 1) {
      calls.push(ask(count % 2 ? a : b, "early", sim.pick([0, 300])));
      await sim.sleep(5);
    }
    calls.push(ask(c, "writer"));
    await sim.sleep(50);
    calls.push(ask(a, "late"), ask(b, "late"));
    await Promise.all(calls);
    expect(begun.slice(30)).toEqual(["writer", "late", "late"]);
  }));

test("K11: calls of one tick keep their order on a free lock", () =>
  run(4, async (_, [a], ask, begun) => {
    const asked = ["w1", "r1", "r2", "w2", "w3", "r3"];
    await Promise.all(asked.map((label) => ask(a, label)));
    expect(begun).toEqual(asked);
  }));

test.each([
  ["times out", 1_000],
  ["aborts", 100],
  ["stops", 100],
  ["is killed", 11_000],
  ["loses the lease servers", 11_000],
])("K11: readers go on when a waiting writer %s", (how, withinMs) =>
  run(3, async (sim, [a, b, c], ask, begun) => {
    void ask(a, "holder", 60_000);
    await sim.sleep(100);
    const controller = new AbortController();
    void ask(b, "writer", 0, { signal: controller.signal, ...(how === "times out" && { timeoutMs: 1_500 }) });
    await sim.sleep(100);
    const readers = [ask(a, "reader"), ask(c, "reader")];
    await sim.sleep(900);
    expect(begun).toEqual(["holder"]);
    const failedAtMs = sim.nowMs;
    if (how === "aborts") controller.abort();
    if (how === "stops") await b.stop();
    if (how === "is killed") sim.kill(b);
    if (how === "loses the lease servers")
      for (const server of sim.leases.servers) sim.leases.cut(server, b.id);
    expect(await Promise.all(readers)).toEqual(["ran", "ran"]);
    expect(sim.nowMs - failedAtMs).toBeLessThan(withinMs);
  }),
);

test("K11: a node without the bus does not wait for a writer that has finished", () =>
  run(3, async (sim, [a, b, c], ask) => {
    const calls = [ask(a, "holder", 1_000)];
    await sim.sleep(100);
    calls.push(ask(b, "writer"));
    await sim.sleep(100);
    const heldBack = ask(c, "reader", 0, { timeoutMs: 3_000 });
    await sim.sleep(100);
    for (const node of [a, b, c]) sim.disconnect(node);
    await Promise.all(calls);
    expect(await heldBack).toBe("ran");
    expect(await ask(c, "reader", 0, { ifAvailable: true })).toBe("ran");
  }));

test("K10: a node whose wall clock is an hour ahead does not starve", () =>
  run(2, async (sim, nodes, ask) => {
    sim.skew(nodes[1], 3_600_000);
    await sim.sleep(5_000);
    const endMs = sim.nowMs + 10_000;
    const outcomes = new Set<unknown>();
    const loop = async (node: ClusterNode) => {
      while (sim.nowMs < endMs) outcomes.add(await ask(node, "reader", 200, { timeoutMs: 5_000 }));
    };
    await Promise.all([...nodes, ...nodes, ...nodes, ...nodes].map(loop));
    expect([...outcomes]).toEqual(["ran"]);
    await sim.eventually(() => nodes.every(({ groups }) => groups.list().length === 0));
  }));

test("K11: a writer keeps its place while its node drains", () =>
  run(3, async (sim, [a, b, c], ask, begun) => {
    const calls = [ask(a, "holder", 3_000)];
    await sim.sleep(100);
    calls.push(ask(b, "w1"), ask(b, "w2"), b.drain({ acceptMs: 0 }));
    await sim.sleep(1_000);
    await Promise.all([...calls, ask(c, "reader")]);
    expect(begun).toEqual(["holder", "w1", "w2", "reader"]);
  }));

test("K3: ifAvailable gives way to a writer only while that waits", () =>
  run(3, async (sim, [a, b, c], ask) => {
    const tryRead = (node: ClusterNode) => ask(node, "reader", 0, { ifAvailable: true });
    const plain = await a.strictNames.lock("api");
    const writer = ask(b, "writer");
    await sim.sleep(100);
    expect([await tryRead(b), await tryRead(c)]).toEqual([undefined, undefined]);
    await plain.release();
    await writer;
    for (let round = 0; round < 10; round += 1) {
      expect(await tryRead(c)).toBe("ran");
      await ask(b, "writer");
    }
  }));

test("plain waiters and callers with permits do not starve each other", () =>
  run(1, async (_, [a, b], ask, begun) => {
    const plain = { permits: undefined };
    await Promise.all(
      [a, a, b, b].map(async (node) => {
        while (begun.length < 60)
          await ask(node, node === a ? "plain" : "permit", 50, node === a ? plain : {});
      }),
    );
    expect(begun.filter((label) => label === "plain").length).toSatisfy((count) => count > 20 && count < 44);
  }));
