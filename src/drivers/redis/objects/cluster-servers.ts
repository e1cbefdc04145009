import type { Redis } from "../client/connection.ts";

/** The address at which a `Cluster` client begins to discover its servers. */
export interface Seed {
  readonly host: string | undefined;
  readonly port: number | undefined;
}

/** A range of slots in the reply to `CLUSTER SLOTS`, with its primary and replicas. */
type SlotRange = [first: number, last: number, ...servers: [host: string, port: number, id: string][]];

/** The servers that a store's last duplicate of a `Cluster` has found. A new duplicate knows only the seeds, which may be gone. */
export class ClusterServers {
  seeds: readonly Seed[] = [];
  #ids = new Set<string>();

  /**
   * Records the servers of a connected `Cluster`.
   * @param isRemembered true if it began with `seeds`. Another cluster may have got such an address, so a server's id must be known.
   */
  async learn(cluster: object, isRemembered: boolean): Promise<void> {
    const servers = (cluster as { nodes(): Redis[] }).nodes();
    const seeds = servers.map(({ options: { host, port } }) => ({ host, port }));
    if (!isRemembered && textOf(seeds) === textOf(this.seeds)) return;
    // Any server knows all ids, and some may be down.
    const ranges = (await Promise.any(
      servers.map((server) => server.call("cluster", "slots")),
    )) as SlotRange[];
    const ids = ranges.flatMap(([, , ...owners]) => owners.map(([, , id]) => id));
    if (isRemembered && !ids.some((id) => this.#ids.has(id))) throw new Error("This is another cluster.");
    this.#ids = new Set(ids);
    this.seeds = seeds;
  }
}

function textOf(seeds: readonly Seed[]): string {
  return seeds
    .map(({ host, port }) => `${host}:${port}`)
    .toSorted()
    .join();
}
