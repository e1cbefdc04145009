import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../../../src/testing.ts";

interface Job {
  readonly runMs: number;
  readonly everyMs: number;
  readonly startMs?: number;
}

/** Runs a test while no node reaches another. The job is first due 2 s after the outage has begun. */
async function inOutage(
  { runMs, everyMs, startMs }: Job,
  run: (world: {
    sim: Simulation;
    runs: string[];
    add(node: ClusterNode, ms?: number): Promise<number>;
  }) => Promise<void>,
) {
  const runs: string[] = [];
  const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));
  const Report = defineObject("report", {
    state: () => ({ count: 0, starts: 0 }),
    calls: {
      plan: (self) => self.alarm(12_000),
      async add(self, ms: number) {
        await sleep(ms);
        return ++self.state.count;
      },
    },
    async onStart(self) {
      if (startMs === undefined || self.state.starts++ === 0) return;
      await sleep(startMs);
    },
    async onAlarm(self) {
      runs.push(self.pid);
      await sleep(runMs);
      self.alarm(everyMs);
    },
  });
  await simulate({
    seeds: 1,
    setup: (node, sim) => void node.host(Report, { store: sim.objects }),
    async workload(sim) {
      await sim.nodes[0]?.object(Report, "job").plan();
      await sim.sleep(10_000);
      for (const node of sim.nodes) sim.disconnect(node);
      await run({ sim, runs, add: (node, ms = 0) => node.object(Report, "counter").add(ms) });
    },
  });
}

test.each<Job>([
  { runMs: 1_500, everyMs: 86_400_000 },
  { runMs: 15_000, everyMs: 86_400_000 },
  { runMs: 120_000, everyMs: 86_400_000 },
  { runMs: 1_500, everyMs: 86_400_000, startMs: 20_000 },
])("in a split, each side runs an alarm at most once (%j)", (job) =>
  inOutage(job, async ({ runs, sim }) => {
    await sim.sleep(400_000);
    sim.heal();
    await sim.sleep(60_000);
    expect([1, 2, 3]).toContain(runs.length);
  }),
);

test("in a split, a frequent alarm stays on one host until that host dies", () =>
  inOutage({ runMs: 1_500, everyMs: 0 }, async ({ runs, sim }) => {
    const hosts = () => sim.nodes.filter(({ id }) => runs.some((pid) => pid.includes(id)));
    async function expectOneHost() {
      await sim.sleep(60_000);
      runs.length = 0;
      await sim.sleep(60_000);
      expect([hosts().length, runs.length > 30]).toEqual([1, true]);
    }
    await expectOneHost();
    for (const node of hosts()) sim.kill(node);
    await expectOneHost();
  }));

test("in a split, slow calls succeed on one side, and on all when it heals", () =>
  inOutage({ runMs: 0, everyMs: 86_400_000 }, async ({ add, sim }) => {
    await sim.sleep(15_000);
    const results = await Promise.all(
      sim.nodes.map(async (node, index) => {
        await sim.sleep(index * 300);
        const outcomes: string[] = [];
        for (let call = 0; call < 30; call += 1) {
          const [outcome] = await Promise.all([
            add(node, 2_000).then(() => "saved", String),
            sim.sleep(2_000),
          ]);
          outcomes.push(outcome);
        }
        return [...new Set(outcomes.slice(5))].join();
      }),
    );
    const refusal = expect.stringContaining("cannot reach is using the object");
    expect(results.sort()).toEqual([refusal, refusal, "saved"]);
    sim.heal();
    await sim.sleep(5_000);
    for (const node of sim.nodes) await add(node);
  }));

test("in a split, the next call takes an object back once", () =>
  inOutage({ runMs: 0, everyMs: 86_400_000 }, async ({ add, sim }) => {
    const [a, b] = sim.nodes as [ClusterNode, ClusterNode];
    await sim.sleep(15_000);
    await add(a);
    await add(b);
    sim.kill(b);
    await expect(add(a)).rejects.toMatchObject({ outcome: "unsaved" });
    expect(await add(a)).toBe(3);
  }));

test.each([true, false])(
  "in a split, each side runs an alarm that ends its object once (forget: %s)",
  async (forget) => {
    const runs: unknown[] = [];
    const keys = ["a", "b", "c", "d", "e", "f"];
    const Invoice = defineObject("invoice", {
      state: () => 0,
      calls: { plan: (self) => self.alarm(12_000) },
      async onAlarm(self) {
        runs.push(self.key);
        await new Promise((resolve) => setTimeout(resolve, 1_500));
        self.end({ forget });
      },
    });
    await simulate({
      seeds: 1,
      setup: (node, sim) => void node.host(Invoice, { store: sim.objects }),
      async workload(sim) {
        runs.length = 0;
        for (const key of keys) await sim.nodes[0]?.object(Invoice, key).plan();
        await sim.sleep(2_000);
        for (const node of sim.nodes) sim.disconnect(node);
        await sim.sleep(60_000);
        sim.heal();
        await sim.sleep(60_000);
        for (const key of keys) expect([1, 2, 3]).toContain(runs.filter((run) => run === key).length);
      },
    });
  },
);
