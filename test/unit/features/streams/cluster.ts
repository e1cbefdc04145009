import { expect } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

type Workload = (nodes: readonly [ClusterNode, ClusterNode, ClusterNode], sim: Simulation) => Promise<void>;

export async function inCluster(workload: Workload, options = {}, seeds = 1): Promise<void> {
  await simulate({ seeds, options, workload: (sim) => workload(sim.nodes as never, sim) });
}

export const range = (end: number, start = 0): number[] =>
  Array.from({ length: end - start }, (_, index) => start + index);

export async function* ticks(sim: Simulation, count: number, everyMs = 100): AsyncGenerator<number> {
  for (let tick = 0; tick < count; tick += 1) {
    yield tick;
    await sim.sleep(everyMs);
  }
}

/** A source of items of about 1 kB that counts them. */
export function counted(count = Number.POSITIVE_INFINITY) {
  const source = {
    made: 0,
    isClosed: false,
    *[Symbol.iterator]() {
      try {
        while (source.made < count) yield String(source.made++).padEnd(1_000);
      } finally {
        source.isClosed = true;
      }
    },
  };
  return source;
}

export async function collect<T>(reader: AsyncIterable<T>): Promise<{ items: T[]; error?: unknown }> {
  const items: T[] = [];
  try {
    for await (const item of reader) items.push(item);
    return { items };
  } catch (error) {
    return { items, error };
  }
}

export function expectNothingLeft(...nodes: ClusterNode[]): void {
  for (const node of nodes)
    expect(node.stats()).toMatchObject({
      processes: 0,
      monitors: 0,
      pendingCalls: 0,
      streams: { open: 0, readers: 0, bytes: 0 },
    });
}
