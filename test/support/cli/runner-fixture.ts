import { NatsServer } from "../servers/nats-server.ts";
import { RedisServer } from "../servers/redis-server.ts";
import { Cli, type Variables } from "./command.ts";
import { Journal, type JournalLine } from "./journal.ts";

/** Real servers, and `rollcall register` processes that compete to run one job. Disposal stops them all. */
export class RunnerFixture implements AsyncDisposable {
  readonly journal = new Journal();
  readonly variables: Variables;
  readonly leaseServers: readonly RedisServer[];
  readonly #nats: NatsServer;
  readonly #runners = new Map<string, Cli>();

  private constructor(nats: NatsServer, leaseServers: readonly RedisServer[], ttlMs: number | undefined) {
    this.#nats = nats;
    this.leaseServers = leaseServers;
    this.variables = {
      NATS_URL: nats.url,
      REDIS_URLS: leaseServers.map(({ url }) => url).join(","),
      ROLLCALL_LEASE_TTL_MS: ttlMs === undefined ? "" : String(ttlMs),
    };
  }

  /** @param ttlMs the lease TTL. Without it, no lease servers are started */
  static async start(ttlMs?: number): Promise<RunnerFixture> {
    const nats = await NatsServer.start();
    const leaseServers: RedisServer[] = [];
    try {
      for (const _ of ttlMs === undefined ? [] : [1, 2, 3]) leaseServers.push(await RedisServer.start());
      return new RunnerFixture(nats, leaseServers, ttlMs);
    } catch (error) {
      await endAll([nats, ...leaseServers]);
      throw error;
    }
  }

  /** Starts a `rollcall register` process with this node name. */
  run(name: string, { flags = [], mode = "plain" }: { flags?: readonly string[]; mode?: string } = {}): Cli {
    const words = ["register", "job", "--node", name, ...flags, "--", ...this.journal.command(mode)];
    const runner = new Cli(words, { ...this.variables, JOB_OF: name });
    this.#runners.set(name, runner);
    return runner;
  }

  /**
   * Starts the first runner, waits until its job runs, then starts the others, which wait for the name. Nodes that
   * start together on a busy machine may not discover each other in time, and each would then hold the name.
   */
  async startInOrder([first = "", ...others]: readonly string[], mode: string): Promise<JournalLine> {
    this.run(first, { mode });
    const started = await this.journal.started(1);
    await Promise.all(others.map((name) => this.run(name, { mode }).says("Waiting for the name")));
    return started;
  }

  runnerOf({ of }: JournalLine): Cli {
    const runner = this.#runners.get(of);
    if (runner === undefined) throw new Error(`nobody is called ${of}`);
    return runner;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await endAll([...this.#runners.values()]);
    this.journal[Symbol.dispose]();
    await endAll([this.#nats, ...this.leaseServers]);
  }
}

async function endAll(all: readonly AsyncDisposable[]): Promise<void> {
  await Promise.all(all.map((one) => one[Symbol.asyncDispose]()));
}
