import type { LeaseSettings } from "../../../src/lease/settings.ts";
import { keyOf } from "../../../src/node/strict/key.ts";
import { RedisServer } from "../servers/redis-server.ts";
import type { ServerProcess } from "../servers/server-process.ts";
import { type LeasesSetup, leasesOf } from "../worker/leases.ts";
import { type NodeSetup, WorkerCluster } from "../worker/worker-cluster.ts";

/** Worker processes, and the real Redis or JetStream servers that store their leases. */
export interface LeaseFixture extends AsyncDisposable {
  readonly servers: readonly ServerProcess[];
  readonly cluster: Pick<WorkerCluster<number>, "add" | "checkBugs" | "kill" | "running">;
  readonly settings: LeaseSettings;
}

/** The timeout for the first lease. New servers first wait for one TTL, or have to elect a leader. */
const OPEN_MS = 20_000;

/** Starts workers on one real nats-server, with leases on other servers. Resolves when every node has acquired a lease. */
export async function startLeaseWorkers<N extends number>(
  size: N,
  leases: LeasesSetup,
  node: NodeSetup = {},
): Promise<WorkerCluster<N>> {
  const cluster = await WorkerCluster.start(size, { node: { ...node, leases } });
  try {
    for (const worker of cluster.running) {
      const wait = { wait: true, timeoutMs: OPEN_MS };
      await worker.node.strictRegister(`of ${worker.name}`, undefined, wait);
    }
    return cluster;
  } catch (error) {
    await cluster[Symbol.asyncDispose]();
    throw error;
  }
}

/** Real Redis servers, three by default, and workers that store their leases there. Disposal stops them all. */
export class StrictCluster<N extends number> implements LeaseFixture {
  readonly redis: readonly RedisServer[];
  readonly cluster: WorkerCluster<N>;
  readonly settings: LeaseSettings;

  private constructor(redis: readonly RedisServer[], cluster: WorkerCluster<N>, settings: LeaseSettings) {
    this.redis = redis;
    this.cluster = cluster;
    this.settings = settings;
  }

  /** Returns when every node reaches all lease servers. */
  static async start<N extends number>(
    size: N,
    ttlMs: number,
    node: NodeSetup = {},
    servers = 3,
  ): Promise<StrictCluster<N>> {
    const redis = await Promise.all(Array.from({ length: servers }, () => RedisServer.start()));
    try {
      const options = { ttlMs, namespace: "default" };
      const leases = { kind: "redis", servers: redis.map(({ url }) => url), options } as const;
      const { settings } = leasesOf(leases);
      return new StrictCluster(redis, await startLeaseWorkers(size, leases, node), settings);
    } catch (error) {
      await Promise.all(redis.map((server) => server[Symbol.asyncDispose]()));
      throw error;
    }
  }

  get servers(): readonly RedisServer[] {
    return this.redis;
  }

  /** Returns the number of waiters for a name in the default scope, on each Redis server. */
  async waiterCounts(name: string): Promise<readonly number[]> {
    const queue = `rollcall:{default}:queue:${keyOf("default", name)}`;
    return Promise.all(this.redis.map(async (server) => Number(await server.ask("ZCARD", queue))));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster[Symbol.asyncDispose]();
    await Promise.all(this.redis.map((server) => server[Symbol.asyncDispose]()));
  }
}
