import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../../../src/testing.ts";

const BYTES = 50_000;
const KEYS = Array.from({ length: 30 }, (_, index) => `${index}`);
type Fault = (sim: Simulation, from: ClusterNode, to: ClusterNode) => Promise<void>;

/** Returns the distinct sizes of the states after a drain. */
async function sizesAfterDrain(bytesPerSecond: number, fault?: Fault, hasMerge = false): Promise<number[]> {
  const Board = defineObject("board", {
    state: () => "",
    calls: {
      draw: (self) => {
        self.state = "x".repeat(BYTES);
      },
    },
    reads: { size: (state) => state.length },
    ...(hasMerge && { merge: (mine: string, theirs: string) => mine + theirs }),
  });
  const sizes = new Set<number>();
  await simulate({
    seeds: 1,
    nodes: 2,
    bytesPerSecond,
    async workload(sim) {
      const [from, to] = sim.nodes as [ClusterNode, ClusterNode];
      from.host(Board);
      for (const key of KEYS) await from.object(Board, key).draw();
      to.host(Board);
      await to.settled();
      await Promise.all([from.drain(), fault?.(sim, from, to)]);
      for (const key of KEYS) sizes.add(await to.object(Board, key).size());
    },
  });
  return [...sizes];
}

/** Loses some answers, and then some requests. */
const disconnect: Fault = async (sim, from, to) => {
  await sim.sleep(500);
  sim.deafen(to, from);
  await sim.sleep(200);
  sim.disconnect(to);
  await sim.sleep(400);
  sim.heal();
};

test("a drain hands over states that queue for longer than callMs", async () => {
  expect(await sizesAfterDrain(100_000)).toEqual([BYTES]);
});

test.each([false, true])("states arrive once through a short disconnect (merge: %s)", async (hasMerge) => {
  expect(await sizesAfterDrain(600_000, disconnect, hasMerge)).toEqual([BYTES]);
});
