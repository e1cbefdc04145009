import { expect, test } from "vitest";
import { type ClusterNode, RollcallError } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];

const logger = { debug() {}, info() {}, warn() {}, error() {} };
const ask = (node: ClusterNode) => node.multicall({ group: "devices" }, "?", { timeoutMs: 50 });

/** Each of three nodes has one member. */
function run(workload: (sim: Simulation, nodes: Nodes) => Promise<void>) {
  return simulate({
    seeds: 3,
    options: { logger },
    async workload(sim) {
      for (const node of sim.nodes) {
        const device = node.spawn(() => "on");
        node.groups.join("devices", device, { meta: { site: node.name } });
      }
      await sim.settle();
      await workload(sim, [...sim.nodes] as Nodes);
    },
  });
}

test("replies and failures carry the member's metadata from the start of the call", async () => {
  await run(async (sim, [a, b]) => {
    const broken = b.spawn((_, { self }) => self.exit());
    b.groups.join("devices", broken, { meta: { site: "cellar" } });
    await sim.settle();
    const { failures, isPartial, replies } = await a.multicall<string, { site: string }>(
      { group: "devices" },
      0,
    );
    expect(replies.map(({ meta }) => meta.site).sort()).toEqual(["n1", "n2", "n3"]);
    expect(failures).toEqual([
      { to: broken.pid, error: expect.any(RollcallError), meta: { site: "cellar" } },
    ]);
    expect(isPartial).toBe(false);
  });
});

test.each([
  ["at once", 0],
  ["after its peers are down", 15_000],
])("no result silently lacks a member in an outage that the node notices %s", async (_, noticeAfterMs) => {
  await run(async (sim, [a]) => {
    const results: { reached: number; isPartial: boolean }[] = [];
    async function askFor(ms: number) {
      for (const endMs = sim.nowMs + ms; sim.nowMs < endMs; await sim.sleep(1)) {
        const { failures, isPartial, replies } = await ask(a);
        results.push({ reached: replies.length + failures.length, isPartial });
        if (ms > 3_000) await sim.sleep(100);
      }
    }
    sim.disconnect(a, { noticeAfterMs });
    await askFor(20_000);
    expect(results.at(-1)).toEqual({ reached: 1, isPartial: true });
    sim.reconnect(a);
    await askFor(3_000);
    expect(results.filter(({ isPartial, reached }) => reached < 3 && !isPartial)).toEqual([]);
    expect(results.at(-1)).toEqual({ reached: 3, isPartial: false });
  });
});

test("lost peers are still expected after a bus that came back only briefly", async () => {
  await run(async (sim, [a]) => {
    for (let outages = 0; outages < 2; outages += 1) {
      sim.disconnect(a);
      await sim.sleep(20_000);
      sim.reconnect(a);
      await sim.sleep(1);
    }
    for (const endMs = sim.nowMs + 2_000; sim.nowMs < endMs; await sim.sleep(1)) {
      const { failures, isPartial, replies } = await ask(a);
      if (!isPartial) expect(replies.length + failures.length).toBe(3);
    }
    expect((await ask(a)).isPartial).toBe(false);
  });
});

test("a node that ends during an outage keeps results partial for only 10 s", async () => {
  await run(async (sim, [a, b]) => {
    sim.disconnect(a);
    sim.kill(b);
    await sim.sleep(20_000);
    sim.reconnect(a);
    await sim.sleep(5_000);
    expect((await ask(a)).isPartial).toBe(true);
    await sim.sleep(7_000);
    expect(await ask(a)).toMatchObject({ replies: { length: 2 }, isPartial: false });
  });
});

test.each(["kill", "pause"] as const)("the %s of another node makes no result partial", async (fault) => {
  await run(async (sim, [a, b]) => {
    sim[fault](b);
    await sim.sleep(9_000);
    expect(await ask(a)).toMatchObject({ replies: { length: 2 }, failures: [], isPartial: false });
  });
});
