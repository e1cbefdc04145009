import { connect, type StreamInfo } from "nats";
import type { LeaseSettings } from "../../../src/lease/settings.ts";
import { eventually, pause } from "../eventually.ts";
import { type NatsCluster, type NatsServer, startNatsCluster } from "../servers/nats-server.ts";
import { leasesOf } from "../worker/leases.ts";
import type { WorkerCluster } from "../worker/worker-cluster.ts";
import { type LeaseFixture, startLeaseWorkers } from "./strict-cluster.ts";

const STREAM = "rollcall-lease-default";
/** The request timeout, for servers that are suspended or have no leader. */
const ASK_MS = 1_000;
/** The polling interval. Each poll opens a new connection. */
const LOOK_EVERY_MS = 50;

/**
 * Three real nats-servers that replicate the lease stream, plus worker processes that use a separate server as their
 * bus.
 */
export class JetstreamCluster<N extends number> implements LeaseFixture {
  readonly servers: readonly NatsServer[];
  readonly cluster: WorkerCluster<N>;
  readonly settings: LeaseSettings;
  readonly #nats: NatsCluster;

  private constructor(nats: NatsCluster, cluster: WorkerCluster<N>, settings: LeaseSettings) {
    this.#nats = nats;
    this.servers = nats.servers;
    this.cluster = cluster;
    this.settings = settings;
  }

  static async start<N extends number>(
    size: N,
    ttlMs: number,
    { proxied = false } = {},
  ): Promise<JetstreamCluster<N>> {
    const nats = await startNatsCluster({ size: 3, jetstream: true, proxied });
    try {
      const servers = nats.servers.map(({ url }) => url);
      const leases = {
        kind: "jetstream",
        options: { servers, replicas: 3, ttlMs, bucket: "default" },
      } as const;
      const { settings } = leasesOf(leases);
      return new JetstreamCluster(nats, await startLeaseWorkers(size, leases), settings);
    } catch (error) {
      await nats[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** Waits until the stream has a leader, and all replicas are online and up to date. */
  async waitUntilHealthy(): Promise<{ readonly leader: NatsServer }> {
    let leader: NatsServer | undefined;
    let last = "nothing";
    const isHealthy = async (): Promise<boolean> => {
      const info = await this.#ask();
      last = JSON.stringify(info?.cluster);
      const replicas = info?.cluster?.replicas ?? [];
      leader = this.servers[Number(info?.cluster?.leader?.slice(1) ?? -1)];
      const others = replicas.filter(({ current, offline }) => current && offline !== true);
      if (leader !== undefined && others.length === this.servers.length - 1) return true;
      await pause(LOOK_EVERY_MS);
      return false;
    };
    await eventually(isHealthy, { what: () => `the stream is ${last}` });
    if (leader === undefined) throw new Error("led, then not");
    return { leader };
  }

  /** Cuts a server's routes to the others. It still takes clients. Requires `proxied`. */
  isolate(server: NatsServer): void {
    const index = this.servers.indexOf(server);
    for (const other of this.servers.keys()) this.#nats.cut(index, other);
  }

  /** Waits until the server reports its own copy of the stream, and that copy is shorter than the leader's. */
  async waitUntilBehind(server: NatsServer, leader: NatsServer): Promise<void> {
    await eventually(async () => {
      const [full, own] = [await this.#ask([leader]), await this.#ask([server])];
      if (own !== undefined && full !== undefined && own.state.last_seq < full.state.last_seq) return true;
      await pause(LOOK_EVERY_MS);
      return false;
    });
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.cluster[Symbol.asyncDispose]();
    await this.#nats[Symbol.asyncDispose]();
  }

  /** Fetches the stream info through the first server that answers. */
  async #ask(servers = this.servers): Promise<StreamInfo | undefined> {
    for (const { url } of servers) {
      const client = await connect({ servers: url, timeout: ASK_MS, reconnect: false }).catch(
        () => undefined,
      );
      if (client === undefined) continue;
      try {
        const manager = await client.jetstreamManager({ checkAPI: false, timeout: ASK_MS });
        return await manager.streams.info(STREAM);
      } catch {
        // A fault interrupted the request, or the stream has no leader. Try the next server.
      } finally {
        await client.close();
      }
    }
    return undefined;
  }
}
