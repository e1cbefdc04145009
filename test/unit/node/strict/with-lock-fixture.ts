import type { ClusterNode } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };

export async function run(workload: (sim: Simulation, a: ClusterNode, b: ClusterNode) => Promise<void>) {
  await simulate({
    seeds: 1,
    nodes: 2,
    options: { logger },
    workload: (sim) => workload(sim, ...(sim.nodes as [ClusterNode, ClusterNode])),
  });
}

export function cutOff(sim: Simulation, node: ClusterNode): void {
  for (const server of sim.leases.servers) sim.leases.cut(server, node.id);
}
