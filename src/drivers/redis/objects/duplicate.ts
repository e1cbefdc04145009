import { causesOf } from "../../../clients/nats/first-successful.ts";
import { withDeadline } from "../../../features/objects/stores/request.ts";
import { messageOf } from "../../../kernel/errors/errors.ts";
import { monotonicNow } from "../../../kernel/time/clock.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import { valueAt } from "../../../kernel/validation/unknown-fields.ts";
import type { Redis } from "../client/connection.ts";
import { type Channel, CONNECT_MS, RedisAccess, type Target } from "./access.ts";
import { ClusterServers, type Seed } from "./cluster-servers.ts";
import { FailoverWatch, sentinelsOf } from "./failover-watch.ts";
import { RedisFailure } from "./failure.ts";

/** A `Redis` or `Cluster` client of `ioredis`. */
export interface RedisClient {
  /** Returns a new client with the same settings. The store sends its commands through one. */
  duplicate(): { pipeline(): unknown };
}

/** A duplicate may close after this long without a command. It delays a program's exit by up to twice as long. */
const IDLE_MS = 500;
/** How long to wait for a sentinel before asking the next. */
const SENTINEL_MS = 2_000;

/** A duplicate never reconnects, so it never resends a save. The store applies `keyPrefix` and its timeouts itself. */
const CONNECTION = {
  lazyConnect: true,
  retryStrategy: null,
  reconnectOnError: null,
  enableAutoPipelining: false,
  protocol: 2,
  replyMapping: "legacy",
  keyPrefix: "",
  commandTimeout: undefined,
  socketTimeout: undefined,
  disconnectTimeout: 100,
  // `FailoverWatch` does that earlier.
  failoverDetector: false,
  sentinelRetryStrategy: null,
  sentinelCommandTimeout: SENTINEL_MS,
};

const CLUSTER = {
  ...CONNECTION,
  clusterRetryStrategy: null,
  clusterNodeRetryStrategy: null,
  retryDelayOnFailover: 0,
  // While a slot migrates, the store has other commands to try.
  retryDelayOnTryAgain: 1,
  // Commands must wait for the first connection to each server.
  enableOfflineQueue: true,
  // That check asks a random server, which may be down although the store does not need it.
  enableReadyCheck: false,
  scaleReads: "master",
  shardedSubscribers: false,
  slotsRefreshInterval: 0,
};

/** Access through duplicates of the user's client. Each is used until its connection ends. */
export class DuplicateClient extends RedisAccess {
  readonly label = "(of the given client)";
  readonly isCluster: boolean;
  readonly #client: unknown;
  readonly #servers = new ClusterServers();

  constructor(client: RedisClient) {
    super();
    this.#client = client;
    this.isCluster = valueAt(client, ["isCluster"]) === true;
  }

  get #givenSentinels(): readonly unknown[] {
    return [valueAt(this.#client, ["options", "sentinels"])].flat();
  }

  /** The client's own seeds come first, because they may lead to another cluster by now. */
  protected async connect(onEnd: () => void): Promise<Channel> {
    try {
      return await this.#connectTo([], onEnd);
    } catch (error) {
      const { seeds } = this.#servers;
      if (seeds.length === 0) throw error;
      return this.#connectTo(seeds, onEnd).catch(() => Promise.reject(error));
    }
  }

  /** @param seeds in place of those of a `Cluster` client, unless it is empty */
  async #connectTo(seeds: readonly Seed[], onEnd: () => void): Promise<Channel> {
    const client = this.#duplicate(seeds);
    let reason: unknown;
    client.on("error", (error: unknown) => (reason ??= error));
    let isOpen = false;
    /** Undefined while commands are in flight. */
    let idleSinceMs: number | undefined;
    const onFailover = (error: Error) => {
      reason ??= error;
      void close();
    };
    const sentinels = sentinelsOf(client);
    const failovers = sentinels && new FailoverWatch(client, this.#givenSentinels, onFailover);
    const close = async () => {
      if (isOpen) onEnd();
      isOpen = false;
      failovers?.close();
      if (client.status !== "end") client.disconnect();
    };
    // Not all sockets can be unreferenced. So an idle duplicate closes, unless the user's client keeps the program alive anyway.
    const closeIfIdle = () => {
      const isIdle = idleSinceMs !== undefined && monotonicNow(realClock) - idleSinceMs >= IDLE_MS;
      if (isIdle && valueAt(this.#client, ["status"]) !== "ready") void close();
      if (isOpen) realClock.after(IDLE_MS, closeIfIdle);
    };
    const channel: Channel = {
      ...targetOf(client),
      ...(this.isCluster && { serverOf: followCommands(client) }),
      client,
      close,
      keepProcessAlive: (isNeeded) => (idleSinceMs = isNeeded ? undefined : monotonicNow(realClock)),
    };
    this.channel = channel;
    client.once("end", close);
    // A `Cluster` that is down ends without settling its `connect`.
    const ended = new Promise((_, reject) => client.once("end", () => reject(new Error("It is down."))));
    const limitMs = CONNECT_MS + SENTINEL_MS * (sentinels?.length ?? 0);
    const open = async () => {
      await (failovers ?? client).connect();
      if (this.isCluster) await this.#servers.learn(client, seeds.length > 0);
    };
    await withDeadline(limitMs, () => Promise.race([open(), ended])).catch((error: unknown) => {
      void close();
      // The reply to an unknown command repeats its arguments, which may be a password.
      const texts = causesOf(reason ?? error).map((cause) => messageOf(cause).split(", with args")[0]);
      throw new RedisFailure(`Cannot connect to Redis ${this.label}: ${texts.join(", ")}`);
    });
    isOpen = true;
    closeIfIdle();
    return channel;
  }

  #duplicate(seeds: readonly Seed[]): Redis {
    const client = this.#client as { duplicate(...settings: unknown[]): Redis };
    if (this.isCluster) {
      const redisOptions = { ...Object(valueAt(client, ["options", "redisOptions"])), ...CONNECTION };
      return client.duplicate([...seeds], { ...CLUSTER, redisOptions });
    }
    // The options lack a database that the program has selected since, and the sentinels that were discovered.
    const known = this.channel?.client ?? client;
    const db = valueAt(known, ["prevCondition", "select"]) ?? valueAt(known, ["condition", "select"]);
    const sentinels = sentinelsOf(known);
    return client.duplicate({ ...CONNECTION, ...(db === undefined ? {} : { db }), sentinels });
  }
}

function targetOf(client: Redis): Target {
  return {
    // Before 5.9, `ioredis` finds the keys, and so the server in a cluster, only for a command in lower case.
    command: (name, ...args) => client.callBuffer(name.toLowerCase(), args as (string | Buffer | number)[]),
  };
}

/**
 * Records where a `Cluster` that is not yet connected sends each command. Its table of slots would not do: while a slot migrates,
 * some commands go to the next owner.
 */
function followCommands(cluster: Redis): (sent: Promise<unknown>) => Target {
  const servers = new WeakMap<Promise<unknown>, Target>();
  cluster.on("+node", (node: Redis) => {
    const target = targetOf(node);
    const send = node.sendCommand.bind(node);
    node.sendCommand = (command, stream) => {
      servers.set(command.promise, target);
      return send(command, stream);
    };
  });
  return (sent) => {
    const server = servers.get(sent);
    if (server === undefined) throw new Error("This version of ioredis does not show which server answered.");
    return server;
  };
}
