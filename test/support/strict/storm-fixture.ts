import type { Random } from "../../../src/kernel/random.ts";
import type { LeaseSettings } from "../../../src/lease/settings.ts";
import { eventually } from "../eventually.ts";
import type { ServerProcess } from "../servers/server-process.ts";
import { leasesOf } from "../worker/leases.ts";
import { JetstreamCluster } from "./jetstream-cluster.ts";
import { LeasePeer } from "./lease-peer.ts";
import { type LeaseFixture, StrictCluster } from "./strict-cluster.ts";

/** A range from which a random value is picked. */
type Span = readonly [least: number, most: number];

/** Durations of faults and of the gaps between them, in multiples of the lease TTL. A negative value counts as 0. */
export interface StormTimes {
  readonly betweenServers: Span;
  /** The time between killing a server and restarting it. */
  readonly serverKilled: Span;
  readonly serverStopped: Span;
  readonly betweenNodes: Span;
  readonly nodePaused: Span;
  readonly nodeStopped: Span;
}

/** `leader` means the leader of the JetStream stream. A killed server is restarted. */
export type ServerFault = "server killed" | "server stopped" | "leader killed" | "leader stopped";
/** `stopped` suspends a node for longer than a lease TTL, and `paused` for less. */
export type NodeFault = "node killed" | "node stopped" | "node paused";

/** The part of a fixture that faults of nodes need. */
export type NodeStormFixture = Pick<
  StormFixture,
  "cluster" | "namesHeldBeforeFault" | "nodeFaults" | "settings"
> & {
  readonly times: Pick<StormTimes, "betweenNodes" | "nodePaused" | "nodeStopped">;
};

/** The fixture of a random fault test: lease servers, three workers, and the faults to inject. */
export interface StormFixture extends LeaseFixture {
  readonly times: StormTimes;
  /** The faults are shuffled, and each is used once before any repeats, so that even a short run covers them all. */
  readonly serverFaults: readonly ServerFault[];
  readonly nodeFaults: readonly NodeFault[];
  /** The number of names that the workers compete for. */
  readonly names: number;
  /** The number of names that a node should hold before it is killed or stopped. */
  readonly namesHeldBeforeFault: number;
  /** Picks the server for the next fault. */
  pickServer(fault: ServerFault, random: Random): Promise<ServerProcess>;
  /** Waits until a recovered server is usable again, so that the next fault can start. */
  waitUntilReady(server: ServerProcess): Promise<void>;
}

const NODES = 3;

/** Three Redis servers. A killed server restarts empty, and recovers with the help of the other two. */
export class RedisStormFixture implements StormFixture {
  readonly times: StormTimes = {
    betweenServers: [0, 0.3],
    // The negative minimum makes some restarts so fast that no node notices the outage.
    serverKilled: [-0.6, 1.4],
    serverStopped: [1.1, 2.1],
    betweenNodes: [0, 0.5],
    nodePaused: [0, 1],
    nodeStopped: [1.1, 2.1],
  };
  readonly serverFaults: readonly ServerFault[] = ["server killed", "server stopped"];
  readonly nodeFaults: readonly NodeFault[] = [
    ...(["node killed", "node killed", "node stopped", "node stopped", "node paused"] as const),
  ];
  readonly names = 8;
  readonly namesHeldBeforeFault = 0;
  readonly settings: LeaseSettings;
  readonly servers: readonly ServerProcess[];
  readonly cluster: StrictCluster<typeof NODES>["cluster"];
  readonly #strict: StrictCluster<typeof NODES>;
  readonly #observer: LeasePeer;

  private constructor(strict: StrictCluster<typeof NODES>) {
    this.#strict = strict;
    this.settings = strict.settings;
    this.servers = strict.servers;
    this.cluster = strict.cluster;
    const servers = strict.redis.map(({ url }) => url);
    const { ttlMs } = strict.settings;
    this.#observer = new LeasePeer(leasesOf({ kind: "redis", servers, options: { ttlMs } }), "observer");
  }

  static async start(ttlMs: number): Promise<RedisStormFixture> {
    return new RedisStormFixture(await StrictCluster.start(NODES, ttlMs));
  }

  async pickServer(_fault: ServerFault, random: Random): Promise<ServerProcess> {
    return anyOf(this.servers, random);
  }

  /**
   * Waits until the server grants leases again: the leases that it lost have expired, and it has learnt the highest
   * fencing token.
   */
  async waitUntilReady(server: ServerProcess): Promise<void> {
    const index = this.servers.indexOf(server);
    let last = "nothing";
    await eventually(
      async () => {
        const reply = await this.#observer.askWithRetry(index, { kind: "status" });
        last = JSON.stringify(reply);
        return reply.kind === "ready";
      },
      { what: () => `server ${index} says ${last}` },
    );
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#observer.close();
    await this.#strict[Symbol.asyncDispose]();
  }
}

/**
 * Three nats-servers with one replicated stream. A killed server restarts with its data, because JetStream replicas
 * must be durable.
 */
export class JetstreamStormFixture implements StormFixture {
  readonly times: StormTimes = {
    // No lease is granted during a leader election, so leave time for progress between server faults.
    betweenServers: [0.2, 0.6],
    serverKilled: [-0.3, 0.7],
    // The others elect a new leader after 4 to 10 s. The suspended server then resumes, and briefly believes that it
    // still leads.
    serverStopped: [0.7, 1.3],
    betweenNodes: [0, 0.15],
    nodePaused: [0.1, 0.6],
    nodeStopped: [1.1, 1.4],
  };
  readonly serverFaults: readonly ServerFault[] = [
    ...(["leader killed", "leader killed", "leader stopped", "server killed", "server stopped"] as const),
  ];
  readonly nodeFaults: readonly NodeFault[] = [
    ...(["node killed", "node killed", "node killed", "node stopped", "node paused"] as const),
  ];
  // The long TTL leaves time for only a few faults. Each must therefore free many names, while other names stay
  // available.
  readonly names = 16;
  readonly namesHeldBeforeFault = 12;
  readonly settings: LeaseSettings;
  readonly servers: readonly ServerProcess[];
  readonly cluster: JetstreamCluster<typeof NODES>["cluster"];
  readonly #jetstream: JetstreamCluster<typeof NODES>;

  private constructor(jetstream: JetstreamCluster<typeof NODES>) {
    this.#jetstream = jetstream;
    this.settings = jetstream.settings;
    this.servers = jetstream.servers;
    this.cluster = jetstream.cluster;
  }

  static async start(ttlMs: number): Promise<JetstreamStormFixture> {
    return new JetstreamStormFixture(await JetstreamCluster.start(NODES, ttlMs));
  }

  async pickServer(fault: ServerFault, random: Random): Promise<ServerProcess> {
    const { leader } = await this.#jetstream.waitUntilHealthy();
    return fault.startsWith("leader") ? leader : anyOf(this.servers, random);
  }

  async waitUntilReady(): Promise<void> {
    await this.#jetstream.waitUntilHealthy();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#jetstream[Symbol.asyncDispose]();
  }
}

function anyOf(servers: readonly ServerProcess[], random: Random): ServerProcess {
  const server = servers[random.u32() % servers.length];
  if (server === undefined) throw new Error("there are no servers");
  return server;
}
