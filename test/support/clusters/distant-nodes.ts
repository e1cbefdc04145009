import type { ClusterNode, NodeOptions } from "../../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../src/testing.ts";
import { Shells } from "./shells.ts";

export type Nodes = [ClusterNode, ClusterNode, ClusterNode];
export type Workload = (sim: Simulation, nodes: Nodes) => Promise<unknown>;

/** One-way delays for round trips of almost 2 s. */
export const LONG_DELAY_MS = [900, 1_000] as const;

/** Runs a workload on three idle nodes in virtual time. The default network delay is `LONG_DELAY_MS`. */
export async function run(workload: Workload, options: Partial<SimulateOptions> = {}): Promise<void> {
  await simulate({
    seeds: 1,
    delayMs: LONG_DELAY_MS,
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

export const ROUND_TRIP_MS = 2_000;
export const DELAY_MS = ROUND_TRIP_MS / 2;

/** Two servers with a slow link between them. Each node is named after its server. */
export function twoRegions(options: Partial<NodeOptions> = {}) {
  const shells = new Shells("regions");
  const link = shells.network.linkServers("east", "west", { delayMs: DELAY_MS });
  const begin = (name: "east" | "west") =>
    shells.begin(name, { ...options, bus: shells.network.bus(name, { serverId: name }) });
  const startBoth = async () => {
    const east = await shells.until(begin("east"));
    const west = await shells.until(begin("west"));
    const sawEast = west.nodes().length === 2;
    await shells.run(5_000);
    return { east, west, sawEast };
  };
  return { begin, link, shells, startBoth };
}
