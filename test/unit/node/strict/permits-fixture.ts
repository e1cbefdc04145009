import type { ClusterNode, NodeOptions, PermitOptions } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

export type Nodes = [ClusterNode, ClusterNode, ClusterNode];

export const logger = { debug() {}, info() {}, warn() {}, error() {} };
export const times = <T>(length: number, make: (index: number) => T) =>
  Array.from({ length }, (_, at) => make(at));
export const codeOf = (result: Promise<unknown>) =>
  result.then(
    () => "ok",
    ({ code }) => code,
  );

export async function run(
  workload: (sim: Simulation, nodes: Nodes) => Promise<void>,
  { seeds = 1, ...options }: { seeds?: number } & Pick<NodeOptions, "limits" | "logger"> = {},
) {
  await simulate({
    seeds,
    options: { logger, ...options },
    workload: (sim) => workload(sim, sim.nodes as Nodes),
  });
}

/** Takes permits, and resolves with a function that releases them. */
export function hold(node: ClusterNode, options: PermitOptions): Promise<() => Promise<unknown>> {
  return new Promise((resolve, reject) => {
    const work = () =>
      new Promise<void>((end) =>
        resolve(() => {
          end();
          return result;
        }),
      );
    const result: Promise<unknown> = node.strictNames.withLock("api", work, options).catch(reject);
  });
}

export function cutOff(sim: Simulation, node: ClusterNode): void {
  for (const server of sim.leases.servers) sim.leases.cut(server, node.id);
}
