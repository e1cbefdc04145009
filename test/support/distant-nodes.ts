import type { ClusterNode } from "../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../src/testing.ts";

export type Nodes = [ClusterNode, ClusterNode, ClusterNode];
export type Workload = (sim: Simulation, nodes: Nodes) => Promise<unknown>;

/** One-way delays for round trips of almost 2 s. */
export const FAR = [900, 1_000] as const;

/** Runs a workload on three idle nodes in virtual time, by default `FAR` apart. */
export async function run(workload: Workload, options: Partial<SimulateOptions> = {}): Promise<void> {
  await simulate({
    seeds: 1,
    delayMs: FAR,
    ...options,
    async workload(sim) {
      await sim.sleep(5_000);
      await workload(sim, sim.nodes as Nodes);
    },
  });
}

export function times<T>(count: number, make: (index: number) => T): T[] {
  return Array.from({ length: count }, (_, index) => make(index));
}
