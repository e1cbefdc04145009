import type { ClusterNode, KeyedRole, SingletonFamily, SingletonsOptions } from "../../../../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];

export const keysUpTo = (length: number): string[] => Array.from({ length }, (_, index) => `k${index}`);
export const nameOf = (key: string, strict: boolean) =>
  strict ? { strictName: `feed:${key}` } : { name: `feed:${key}` };

export async function run(
  workload: (sim: Simulation, nodes: Nodes) => Promise<void>,
  options: Partial<SimulateOptions> = {},
) {
  await simulate({ seeds: 1, ...options, workload: (sim) => workload(sim, [...sim.nodes] as Nodes) });
}

/** A family whose jobs count their calls, and hand the count over. */
export class Feeds {
  list: () => unknown = () => keysUpTo(12);
  breaks = (_node: string, _key: string): boolean => false;
  readonly readers = new Set<string>();
  readonly runs: (KeyedRole<number> & { node: string; atMs: number })[] = [];
  readonly hosts = new Map<string, SingletonFamily>();
  readonly #options: Partial<SingletonsOptions>;

  constructor(options: Partial<SingletonsOptions>) {
    this.#options = options;
  }

  join(node: ClusterNode): SingletonFamily {
    const start = (role: KeyedRole<number>) => {
      if (this.breaks(node.name, role.key)) throw new Error("broken");
      this.runs.push({ ...role, node: node.name, atMs: Date.now() });
      let calls = role.handed ?? 0;
      return { handle: () => ++calls, stop: () => calls };
    };
    const keys = () => (this.readers.add(node.name) && this.list()) as string[];
    const host = node.singletons("feed", start, { keys, rebalanceAfterMs: 5_000, ...this.#options });
    this.hosts.set(node.name, host);
    return host;
  }

  joinAll(nodes: readonly ClusterNode[]) {
    return (nodes.map((node) => this.join(node)).at(-1) as SingletonFamily).refresh();
  }

  counts(nodes: readonly ClusterNode[]): number[] {
    return nodes.map(({ name }) => this.hosts.get(name)?.localKeys.length ?? 0);
  }
}
