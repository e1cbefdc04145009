import { pause, waitAtMost } from "../../../kernel/time/clock.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import { valueAt } from "../../../kernel/validation/unknown-fields.ts";
import type { Redis } from "../client/connection.ts";
import { RedisFailure } from "./failure.ts";

/** Once one sentinel has answered, a new connection waits this long for the others. Some of them may be gone for good. */
const OTHERS_MS = 250;
/** How often sentinels are asked for their peers, and how often new or unreachable ones are dialled. */
const POLL_MS = 2_000;
/** The states of a sentinel that leads a failover, but still gives out the address of the former primary. */
const PROMOTING = ["select_slave", "send_slaveof_noone", "wait_promotion"];

export interface SentinelAddress {
  readonly host?: string;
  readonly port?: number;
}

/** The part of the `SentinelConnector` of `ioredis` that the watch calls. */
interface Connector {
  /** Adds the peers of that sentinel to the client's list. It applies the options `natMap` and `updateSentinels`. */
  updateSentinels(sentinel: Redis): Promise<void>;
}

/** Returns the sentinels that a client was given or has discovered, in the order in which it asks them. */
export function sentinelsOf(client: unknown): SentinelAddress[] | undefined {
  return valueAt(client, ["connector", "sentinelIterator", "sentinels"]) as SentinelAddress[] | undefined;
}

/**
 * Notices when a sentinel begins to replace the server of one connection. The `failoverDetector` of `ioredis` only notices the end:
 *
 * 1. Sentinel promotes a replica. 2. The former primary still takes saves, and its other replicas confirm them.
 * 3. Seconds later, Sentinel announces the new primary, and those saves are discarded.
 *
 * Only the sentinel that leads a failover knows of it, so all are watched.
 */
export class FailoverWatch {
  readonly #client: Redis;
  readonly #given: readonly unknown[];
  readonly #onFailover: (reason: Error) => void;
  readonly #connections = new Map<SentinelAddress, Redis>();
  /** The `config-epoch` that each sentinel has reported. It grows with each failover. */
  readonly #epochs = new WeakMap<SentinelAddress, number>();
  /** The epoch in which the client asked for the primary. */
  #ownEpoch = Number.POSITIVE_INFINITY;
  readonly #end = new AbortController();

  /**
   * @param client a Sentinel client that is not connected yet
   * @param given the addresses that the user has configured
   */
  constructor(client: Redis, given: readonly unknown[], onFailover: (reason: Error) => void) {
    this.#client = client;
    this.#given = given;
    this.#onFailover = onFailover;
  }

  get #sentinels(): SentinelAddress[] {
    return sentinelsOf(this.#client) ?? [];
  }

  /** Connects the client. The watch begins first, so that it misses no failover. @throws RedisFailure during one */
  async connect(): Promise<void> {
    const answers = this.#dial();
    await Promise.any(answers).catch(() => undefined);
    // The first answer has added the sentinels that were not known.
    await waitAtMost(realClock, OTHERS_MS, Promise.allSettled([...answers, ...this.#dial(false)]));
    this.#end.signal.throwIfAborted();
    this.#forgetUnreachable();
    const epochOf = (address: SentinelAddress): number => this.#epochs.get(address) ?? -1;
    this.#sentinels.sort((a, b) => epochOf(b) - epochOf(a));
    this.#ownEpoch = Math.max(0, ...this.#sentinels.map(epochOf));
    await this.#client.connect();
    this.#end.signal.throwIfAborted();
    void this.#keepDialling();
  }

  close(reason = new RedisFailure("The connection was closed.")): void {
    this.#end.abort(reason);
    for (const connection of this.#connections.values())
      if (connection.status !== "end") connection.disconnect();
    this.#connections.clear();
  }

  /** Resolves with false if the watch has ended meanwhile. */
  async #pause(): Promise<boolean> {
    await pause(realClock, POLL_MS, this.#end.signal);
    return !this.#end.signal.aborted;
  }

  async #keepDialling(): Promise<void> {
    while (await this.#pause()) {
      this.#forgetUnreachable();
      void Promise.allSettled(this.#dial());
    }
  }

  /** Another deployment may get the address of a sentinel that has gone. One that returns is discovered again. */
  #forgetUnreachable(): void {
    const connections = [...this.#connections];
    if (!connections.some(([, { status }]) => status === "ready")) return;
    for (const [address, { status }] of connections) {
      if (status !== "end" || this.#given.includes(address)) continue;
      this.#connections.delete(address);
      const index = this.#sentinels.indexOf(address);
      if (index >= 0) this.#sentinels.splice(index, 1);
    }
  }

  /** Returns the first answers of the new connections. @param retries also dials those whose connections have ended */
  #dial(retries = true): Promise<void>[] {
    if (this.#end.signal.aborted) return [];
    const isDue = (connection?: Redis) =>
      connection === undefined || (retries && connection.status === "end");
    return this.#sentinels
      .filter((address) => isDue(this.#connections.get(address)))
      .map((address) => this.#watch(address));
  }

  async #watch(address: SentinelAddress): Promise<void> {
    const { sentinelPassword, sentinelTLS, sentinelUsername } = this.#client.options;
    const sentinel = this.#client.duplicate({
      ...{ sentinels: undefined, Connector: undefined, port: 26379, ...address, db: 0, tls: sentinelTLS },
      ...{ username: sentinelUsername, password: sentinelPassword, enableReadyCheck: false },
    });
    this.#connections.set(address, sentinel);
    sentinel.on("error", () => undefined);
    sentinel.on("message", (channel: string, text: string) => {
      const { name } = this.#client.options;
      if (text.startsWith(channel === "+elected-leader" ? `master ${name} ` : `${name} `)) this.#report();
    });
    await sentinel.connect();
    await this.#ask(sentinel, address);
    // If `UNSUBSCRIBE` is forbidden, the subscriptions go on without polls.
    this.#poll(sentinel, address).catch(() => undefined);
  }

  /** A subscribed connection takes no other commands. Each answer shows what was missed without the subscriptions. */
  async #poll(sentinel: Redis, address: SentinelAddress): Promise<void> {
    while (this.#epochs.has(address) && (await this.#pause())) {
      await sentinel.unsubscribe();
      await this.#ask(sentinel, address);
    }
  }

  async #ask(sentinel: Redis, address: SentinelAddress): Promise<void> {
    await (valueAt(this.#client, ["connector"]) as Connector).updateSentinels(sentinel);
    // One write carries these commands, so that no failover begins between them. Each may be forbidden on its own.
    const commands = sentinel.pipeline().call("sentinel", "master", `${this.#client.options.name}`);
    const replies = await commands.subscribe("+elected-leader").subscribe("+switch-master").exec();
    const words = replies?.[0]?.[1];
    if (!Array.isArray(words)) return;
    const field = (key: string): string => (words.includes(key) ? `${words[words.indexOf(key) + 1]}` : "");
    const epoch = Number(field("config-epoch"));
    this.#epochs.set(address, epoch);
    if (epoch > this.#ownEpoch || PROMOTING.includes(field("failover-state"))) this.#report();
  }

  #report(): void {
    if (this.#end.signal.aborted) return;
    const reason = new RedisFailure("Sentinel is replacing the primary.");
    this.close(reason);
    this.#onFailover(reason);
  }
}
