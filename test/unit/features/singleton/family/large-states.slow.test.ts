import { describe, expect, test } from "vitest";
import type { ClusterNode } from "../../../../../src/index.ts";
import { simulate } from "../../../../../src/testing.ts";

interface Deploy {
  readonly jobs: number;
  readonly bytesPerSecond: number;
  readonly bytes?: number;
  readonly stopMs?: number;
  readonly deadlineMs?: number;
  readonly limits?: { readonly outboundBytes: number };
  /** Two nodes are at their `maxJobsPerNode`, and the new node joins only during the drain. */
  readonly isFull?: boolean;
}

/** Replaces one node. Returns, for each job that has moved, whether it got its state. */
async function replaceNode(strict: boolean, deploy: Deploy): Promise<boolean[]> {
  const { bytesPerSecond, deadlineMs = 600_000, isFull = false, jobs, limits = {}, stopMs = 0 } = deploy;
  const state = "x".repeat(deploy.bytes ?? 100_000);
  const nodes = isFull ? 2 : 1;
  const keys = Array.from({ length: nodes * jobs }, (_, index) => `${index}`);
  const starts: boolean[] = [];
  await simulate({
    ...{ seed: "1", nodes, bytesPerSecond, options: { limits } },
    setup(node, sim) {
      const start = ({ handed }: { handed: string | undefined }) => {
        starts.push(handed === state);
        return { stop: () => sim.sleep(stopMs).then(() => state) };
      };
      node.singletons("feed", start, { keys, strict, ...(isFull && { maxJobsPerNode: jobs }) });
    },
    async workload(sim) {
      const old = sim.nodes[0] as ClusterNode;
      await sim.sleep(20_000);
      starts.length = 0;
      const joined = sim.sleep(isFull ? 2_000 : 0).then(() => sim.start("new"));
      if (!isFull) await sim.sleep(5_000);
      await Promise.all([joined, old.drain({ deadlineMs })]);
      await sim.sleep(30_000);
    },
  });
  return starts;
}

describe.each([false, true])("with strict: %s", (strict) => {
  test.each<[string, Deploy]>([
    [
      "exceed limits.outboundBytes",
      { jobs: 200, bytesPerSecond: 1e7, stopMs: 4_000, deadlineMs: 30_000, limits: { outboundBytes: 2e6 } },
    ],
    ["take minutes to cross the bus", { jobs: 150, bytesPerSecond: 1e5 }],
    ["are on their way to a full node", { jobs: 50, bytesPerSecond: 4e5, isFull: true }],
    [
      "exceed limits.messageBytes",
      { jobs: 8, bytes: 1_500_000, bytesPerSecond: 1e6, limits: { outboundBytes: 2e6 } },
    ],
    ["are large, and wait on a full node", { jobs: 3, bytes: 1_500_000, bytesPerSecond: 1e6, isFull: true }],
  ])("J6: a drain hands over states that %s", async (_, deploy) => {
    expect(await replaceNode(strict, deploy)).toEqual(Array(deploy.jobs).fill(true));
  });
});
