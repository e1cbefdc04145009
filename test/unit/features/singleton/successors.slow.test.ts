import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const STRICT = { strict: true };
/** Each name ranks the nodes differently, so an average over several names does not depend on one lucky ranking. */
const JOBS = Array.from({ length: 6 }, (_, index) => `job-${index}`);

/** Starts nodes one after the other, so that their order of arrival is clear. */
async function startNodes(sim: Simulation, names: readonly string[], setup: (node: ClusterNode) => void) {
  const nodes: ClusterNode[] = [];
  for (const name of names) {
    const node = await sim.start(name);
    setup(node);
    nodes.push(node);
    await sim.sleep(1_000);
  }
  return nodes;
}

function numbered(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}-${index}`);
}

test.each([true, false])(
  "a deploy of 8 nodes seldom moves a strict job, new nodes first: %s",
  async (startsFirst) => {
    await simulate({
      seeds: 1,
      nodes: 1,
      async workload(sim) {
        const runs = new Map(JOBS.map((name) => [name, 0]));
        const handed = new Map<string, number>();
        const addJobs = (node: ClusterNode): void => {
          for (const name of JOBS)
            node.singleton<number>(
              name,
              ({ handed: earlierRuns = 0 }) => {
                runs.set(name, (runs.get(name) ?? 0) + 1);
                handed.set(name, earlierRuns + 1);
                return () => earlierRuns + 1;
              },
              STRICT,
            );
        };
        const oldNodes = await startNodes(sim, numbered("old", 8), addJobs);
        for (const [index, node] of oldNodes.entries()) {
          if (startsFirst) await startNodes(sim, [`new-${index}`], addJobs);
          await node.drain();
          if (!startsFirst) await startNodes(sim, [`new-${index}`], addJobs);
        }
        await sim.sleep(1_000);
        const moves = [...runs.values()].reduce((sum, count) => sum + count - 1, 0);
        expect(moves / JOBS.length).toBeGreaterThanOrEqual(1);
        expect(moves / JOBS.length).toBeLessThan(4);
        expect(handed).toEqual(runs);
      },
    });
  },
);

test("every node tries a failing strict singleton before any tries twice", async () => {
  await simulate({
    seeds: 2,
    nodes: 1,
    async workload(sim) {
      const tries: string[] = [];
      await startNodes(sim, numbered("node", 5), (node) => {
        const start = async (): Promise<never> => {
          tries.push(node.id);
          // Longer than the backoff, so the nodes that have failed are waiting again.
          await sim.sleep(10_000);
          throw new Error("The database is down.");
        };
        node.singleton("job", start, STRICT);
      });
      await sim.sleep(100_000);
      expect(new Set(tries.slice(0, 5)).size).toBe(5);
      expect(tries.slice(5, 10)).toEqual(tries.slice(0, 5));
    },
  });
});

test.each(["kill", "pause"] as const)("a strict singleton passes over standbys after a %s", async (fault) => {
  await simulate({
    seeds: 3,
    nodes: 1,
    async workload(sim) {
      const ranOn: ClusterNode[] = [];
      const nodes = await startNodes(sim, numbered("node", 4), (node) => {
        node.singleton("job", () => void ranOn.push(node), STRICT);
      });
      const [holder, ...standbys] = nodes;
      const survivor = sim.pick(standbys);
      for (const node of standbys) if (node !== survivor) sim[fault](node);
      void holder?.drain();
      await sim.sleep(2_500);
      expect(ranOn.map(({ id }) => id)).toEqual([holder?.id, survivor.id]);
    },
  });
});
