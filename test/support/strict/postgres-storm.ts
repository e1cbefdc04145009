import { Client } from "pg";
import { fraction, type Random } from "../../../src/kernel/random.ts";
import { DEFAULT_LEASE_SETTINGS, type LeaseSettings } from "../../../src/lease/settings.ts";
import { pause } from "../eventually.ts";
import { TcpProxy } from "../network/tcp-proxy.ts";
import { PgBouncer } from "../servers/pgbouncer.ts";
import { PostgresServer } from "../servers/postgres-server.ts";
import { type NodeSetup, WorkerCluster } from "../worker/worker-cluster.ts";
import type { NodeFault, NodeStormFixture } from "./storm-fixture.ts";
import type { LeaseFixture } from "./strict-cluster.ts";

/** As many as PgBouncer has sessions on the server. */
const SLOW_QUERIES = 3;

/**
 * One primary behind an address that follows a failover. Of three nodes, one connects with a URL, one through PgBouncer, and one
 * passes a pool that its program has filled.
 */
export class PostgresStorm implements LeaseFixture, NodeStormFixture {
  readonly times = { betweenNodes: [0, 0.5], nodePaused: [0, 1], nodeStopped: [1.1, 2.1] } as const;
  readonly nodeFaults: readonly NodeFault[] = ["node killed", "node stopped", "node paused"];
  readonly namesHeldBeforeFault = 0;
  readonly settings: LeaseSettings;
  readonly cluster: LeaseFixture["cluster"];
  #primary: PostgresServer;
  readonly #parts: Parts;
  readonly #owned: AsyncDisposable[];

  /** Each resolves when the fault is over. */
  readonly faults: Readonly<Record<string, (random: Random) => Promise<void>>> = {
    "immediate restart": async (random) => {
      await this.#primary.stop();
      await this.#pause(-0.6, 1.4, random);
      await this.#primary.run();
    },
    "clean restart": () => this.#primary.restartCleanly(),
    "backend killed": () => this.#primary.crashBackend(),
    "connections terminated": async (random) => {
      for (let round = 0; round < 5; round += 1) {
        await this.#primary.ask(
          "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()",
        );
        await this.#pause(0, 0.2, random);
      }
    },
    "network stalled": async (random) => {
      this.#parts.address.stall();
      await this.#pause(0.3, 1.6, random);
      this.#parts.address.heal();
    },
    "PgBouncer killed": async () => {
      await this.#parts.bouncer.kill();
      await this.#parts.bouncer.run();
    },
    "PgBouncer's pool full": async () => {
      const seconds = (1.2 * this.settings.ttlMs) / 1_000;
      const query = async (): Promise<void> => {
        const client = new Client({ connectionString: this.#parts.bouncer.url }).on("error", () => undefined);
        await client.connect();
        await client.query("SELECT pg_sleep($1)", [seconds]).finally(() => client.end());
      };
      await Promise.all(Array.from({ length: SLOW_QUERIES }, query));
    },
    "lagging standby promoted": async (random) => {
      const standby = await this.#primary.startStandby();
      this.#owned.push(standby);
      // The grants and tokens of this time never reach the standby.
      await this.#pause(0.3, 0.8, random);
      await this.#primary.stop();
      await standby.ask("SELECT pg_promote()");
      this.#primary = standby;
      this.#parts.address.redirect(standby.port);
    },
  };

  private constructor(ttlMs: number, parts: Parts, owned: AsyncDisposable[]) {
    const { address, bouncer, primary, workers } = parts;
    this.settings = { ...DEFAULT_LEASE_SETTINGS, ttlMs };
    this.#primary = primary;
    this.#parts = parts;
    this.#owned = owned;
    const direct = primary.url.replace(`:${primary.port}`, `:${address.port}`);
    const setupOf = (name: string): NodeSetup => {
      const url = name === "bounced" ? bouncer.url : direct;
      return { leases: { kind: "postgres", url, hasFullPool: name === "full", options: { ttlMs } } };
    };
    this.cluster = {
      add: (name) => workers.add(name, setupOf(name)),
      checkBugs: () => workers.checkBugs(),
      kill: (worker) => workers.kill(worker),
      get running() {
        return workers.running;
      },
    };
  }

  static async start(ttlMs: number): Promise<PostgresStorm> {
    const owned: AsyncDisposable[] = [];
    const own = <T extends AsyncDisposable>(resource: T): T => {
      owned.push(resource);
      return resource;
    };
    try {
      const primary = own(await PostgresServer.start());
      const address = own(await TcpProxy.start(primary.port));
      const bouncer = own(await PgBouncer.start(address));
      const workers = own(await WorkerCluster.start(0));
      const storm = new PostgresStorm(ttlMs, { primary, address, bouncer, workers }, owned);
      await Promise.all(["direct", "bounced", "full"].map((name) => storm.cluster.add(name)));
      return storm;
    } catch (error) {
      await disposeAll(owned);
      throw error;
    }
  }

  get servers(): readonly PostgresServer[] {
    return [this.#primary];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return disposeAll(this.#owned);
  }

  /** Sleeps for a random time in this range, which is in multiples of the lease TTL. */
  #pause(least: number, most: number, random: Random): Promise<void> {
    return pause(Math.max(0, least + (most - least) * fraction(random)) * this.settings.ttlMs);
  }
}

interface Parts {
  readonly primary: PostgresServer;
  readonly address: TcpProxy;
  readonly bouncer: PgBouncer;
  readonly workers: WorkerCluster<0>;
}

async function disposeAll(owned: readonly AsyncDisposable[]): Promise<void> {
  for (const resource of owned.toReversed()) await resource[Symbol.asyncDispose]();
}
