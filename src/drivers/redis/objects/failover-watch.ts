import { waitAtMost } from "../../../kernel/time/clock.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import { valueAt } from "../../../kernel/validation/unknown-fields.ts";
import type { Redis } from "../client/connection.ts";
import { RedisFailure } from "./failure.ts";

/** Once one sentinel has answered, a new connection waits this long for the others. Some of them may be gone for good. */
const OTHERS_MS = 250;
/** The pause before connecting to a sentinel again. */
const RECONNECT_MS = 1_000;
/** The states of a sentinel that leads a failover, but still gives out the address of the former primary. */
const PROMOTING = ["select_slave", "send_slaveof_noone", "wait_promotion"];

const REPLACING = "Sentinel is replacing the primary.";

export interface SentinelAddress {
  readonly host?: string;
  readonly port?: number;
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
  readonly #onFailover: (reason: Error) => void;
  readonly #connections = new Map<SentinelAddress, Redis>();
  readonly #firstAnswers: Promise<void>[] = [];
  /** The `config-epoch` of each sentinel that has answered. It grows with each failover. */
  readonly #epochs = new Map<SentinelAddress, number>();
  /** The epoch in which the client asked for the primary. */
  #ownEpoch = Number.POSITIVE_INFINITY;
  #isOver = false;

  /** @param client one that is not connected yet */
  constructor(client: Redis, onFailover: (reason: Error) => void) {
    this.#client = client;
    this.#onFailover = onFailover;
  }

  /** Connects the client. The watch begins first, so that it misses no failover. @throws RedisFailure during one */
  async connect(sentinels: SentinelAddress[]): Promise<void> {
    await this.#watchAll(sentinels);
    const epochOf = (address: SentinelAddress): number => this.#epochs.get(address) ?? -1;
    sentinels.sort((a, b) => epochOf(b) - epochOf(a));
    this.#ownEpoch = Math.max(0, ...this.#epochs.values());
    await this.#client.connect();
    // The client has added the sentinels that it discovered.
    await this.#watchAll(sentinels);
  }

  close(): void {
    this.#isOver = true;
    for (const connection of this.#connections.values()) connection.disconnect();
    this.#connections.clear();
  }

  async #watchAll(sentinels: readonly SentinelAddress[]): Promise<void> {
    const added = this.#isOver ? [] : sentinels.filter((address) => !this.#connections.has(address));
    const answers = added.map((address) => this.#watch(address));
    const settled = Promise.allSettled(answers);
    this.#firstAnswers.push(...answers);
    await Promise.any(this.#firstAnswers).catch(() => undefined);
    await waitAtMost(realClock, OTHERS_MS, settled);
    if (this.#isOver) throw new RedisFailure(REPLACING);
  }

  /** Resolves with the sentinel's first answer. Rejects if the first connection ends before it. */
  #watch(address: SentinelAddress): Promise<void> {
    const { name = "", sentinelPassword, sentinelTLS, sentinelUsername } = this.#client.options;
    const sentinel = this.#client.duplicate({
      ...{ sentinels: undefined, port: 26379, ...address, db: 0, tls: sentinelTLS },
      ...{ username: sentinelUsername, password: sentinelPassword },
      ...{ lazyConnect: false, enableReadyCheck: false, retryStrategy: () => RECONNECT_MS },
      ...{ autoResubscribe: false, autoResendUnfulfilledCommands: false },
    });
    this.#connections.set(address, sentinel);
    sentinel.on("error", () => undefined);
    sentinel.on("message", (channel: string, text: string) => {
      const start = channel === "+elected-leader" ? `master ${name} ` : `${name} `;
      if (text.startsWith(start)) this.#report();
    });
    return new Promise((resolve, reject) => {
      sentinel.once("close", reject);
      sentinel.on("ready", () => void this.#ask(sentinel, address, name).then(resolve, reject));
    });
  }

  /** One write carries all commands, so that no failover begins between them. Each may be forbidden on its own. */
  async #ask(sentinel: Redis, address: SentinelAddress, name: string): Promise<void> {
    const commands = sentinel.pipeline().call("sentinel", "master", name);
    const replies = await commands.subscribe("+elected-leader").subscribe("+switch-master").exec();
    const words = replies?.[0]?.[1];
    if (!Array.isArray(words)) return;
    const field = (key: string): string => (words.includes(key) ? `${words[words.indexOf(key) + 1]}` : "");
    const epoch = Number(field("config-epoch"));
    this.#epochs.set(address, epoch);
    if (epoch > this.#ownEpoch || PROMOTING.includes(field("failover-state"))) this.#report();
  }

  #report(): void {
    if (this.#isOver) return;
    this.close();
    this.#onFailover(new RedisFailure(REPLACING));
  }
}
