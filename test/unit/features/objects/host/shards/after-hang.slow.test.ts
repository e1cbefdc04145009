import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../../../src/testing.ts";

const KEYS = Array.from({ length: 10 }, (_, index) => `door ${index}`);

async function setUp(sim: Simulation) {
  const started: unknown[] = [];
  const Door = defineObject("door", {
    state: () => "new",
    calls: {
      set(self, state: string) {
        self.state = state;
      },
    },
    reads: { look: (state) => state },
    onStart: (self) => void started.push(self.key),
  });
  async function startHost(name: string): Promise<ClusterNode> {
    const node = await sim.start(name);
    node.host(Door, { store: sim.objects });
    return node;
  }
  const [sleeper] = sim.nodes as [ClusterNode];
  sleeper.host(Door, { store: sim.objects });
  const setAll = (node: ClusterNode, state: string) =>
    Promise.all(KEYS.map((key) => node.object(Door, key).set(state)));
  const look = () => Promise.all(KEYS.map((key) => sleeper.object(Door, key).look()));
  return { look, setAll, sleeper, started, startHost };
}

test.each([
  ["has drained", true, true],
  ["has crashed", true, false],
  ["has come and gone", false, true],
])(
  "a host that wakes from a hang reads the changes of a host that %s meanwhile",
  async (_, isKnown, drains) => {
    await simulate({
      seeds: 2,
      nodes: 1,
      async workload(sim) {
        const { look, setAll, sleeper, startHost } = await setUp(sim);
        const known = isKnown ? await startHost("other") : undefined;
        await sim.settle();
        await setAll(sleeper, "open");
        sim.pause(sleeper);
        await sim.sleep(12_000);
        const other = known ?? (await startHost("other"));
        await setAll(other, "closed");
        if (drains) await other.drain();
        else sim.kill(other);
        sim.resume(sleeper);
        await sim.sleep(10_000);
        expect(await look()).toEqual(KEYS.map(() => "closed"));
      },
    });
  },
);

test.each([
  ["a short stall", 5_000, true],
  ["a hang without other nodes", 20_000, false],
])("objects keep running after %s", async (_, stallMs, hasPeer) => {
  await simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const { look, setAll, sleeper, started, startHost } = await setUp(sim);
      if (hasPeer) await startHost("other");
      await sim.settle();
      await setAll(sleeper, "open");
      for (const _ of [1, 2]) {
        sim.pause(sleeper);
        await sim.sleep(stallMs);
        sim.resume(sleeper);
        await look();
        await sim.sleep(2_000);
      }
      expect(started).toHaveLength(KEYS.length);
    },
  });
});
