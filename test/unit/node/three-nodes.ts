import type { ClusterNode } from "../../../src/index.ts";
import { type SimulatedNodeOptions, type Simulation, simulate } from "../../../src/testing.ts";

type Three = readonly [ClusterNode, ClusterNode, ClusterNode];

/** Runs a test on the simulated nodes n1, n2 and n3. */
export async function onThreeNodes(
  run: (nodes: Three, sim: Simulation) => Promise<void>,
  options: SimulatedNodeOptions = {},
): Promise<void> {
  await simulate({ seeds: 1, options, workload: (sim) => run(sim.nodes as Three, sim) });
}
