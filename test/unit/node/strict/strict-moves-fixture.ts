import type { ClusterNode } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];
export const to = { strictName: "x" };

export async function run(workload: (sim: Simulation, nodes: Nodes) => Promise<void>, seeds = 5) {
  await simulate({ seeds, workload: (sim) => workload(sim, [...sim.nodes] as Nodes) });
}
