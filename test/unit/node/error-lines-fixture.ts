import type { ClusterNode } from "../../../src/index.ts";
import { simulate } from "../../../src/testing.ts";

type Workload = (node: ClusterNode, sleep: (ms: number) => Promise<unknown>) => Promise<unknown>;

/** Returns the texts of the errors that a node logs. */
export async function loggedBy(workload: Workload): Promise<string[]> {
  const texts: string[] = [];
  const warn = ({ error }: { error?: unknown }): void => {
    if (error !== undefined) texts.push(error instanceof Error ? error.message : String(error));
  };
  await simulate({
    seeds: 1,
    nodes: 1,
    options: { logger: { debug() {}, info() {}, warn, error: warn } },
    async workload(sim) {
      await workload(sim.nodes[0] as ClusterNode, (ms) => sim.sleep(ms));
      await sim.sleep(1_000);
    },
  });
  return texts;
}

export function fail(text: unknown): never {
  throw new Error(String(text));
}

export const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);
