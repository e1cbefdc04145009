import type { Socket } from "node:net";
import { monotonicNow } from "../../../kernel/time/clock.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import { hasMethod, valueAt } from "../../../kernel/validation/unknown-fields.ts";
import type { Argument } from "../client/connection.ts";
import { KEY_PREFIX, largeStateIn } from "./script.ts";

/** The parts of an `ioredis` connection that the watchdog reads. A user's wrapper may lack them. */
interface Connection {
  readonly stream?: Socket;
  readonly commandQueue?: {
    peekFront(): SentCommand | undefined;
    toArray(): readonly SentCommand[];
  };
  readonly options?: { readonly retryStrategy?: ((times: number) => unknown) | null };
}

interface SentCommand {
  readonly command: { readonly name: string; readonly args: readonly unknown[] };
}

/** The oldest unanswered command of a connection, and since when nothing has arrived. */
interface Silence {
  readonly oldest: SentCommand;
  readonly bytesRead: number;
  readonly limitMs: number;
  readonly sinceMs: number;
}

const CHECK_MS = 250;
/** Timeouts are multiplied by this for a user's client, because its connection may be busy with other commands. */
const SHARED_FACTOR = 2;

/**
 * Closes connections on which nothing arrives any more, so that the next try gets a new one. `ioredis` waits for ever by default, and its
 * `socketTimeout` would also end the upload of a large state.
 */
export class ConnectionWatchdog {
  readonly #client: unknown;
  readonly #isShared: boolean;
  /** The timeouts of large saves, by their state buffers. */
  readonly #uploads = new WeakMap<object, number>();
  #latestTimeoutMs = 0;
  #silences = new Map<Connection, Silence>();
  #isWatching = false;

  /** @param isShared true if the client belongs to the user */
  constructor(client: unknown, isShared: boolean) {
    this.#client = client;
    this.#isShared = isShared;
  }

  onSent(args: readonly Argument[], timeoutMs: number): void {
    const state = largeStateIn(args);
    if (state !== undefined) this.#uploads.set(state, timeoutMs);
    this.#latestTimeoutMs = timeoutMs;
    this.#scheduleCheck();
  }

  #scheduleCheck(): void {
    if (this.#isWatching) return;
    this.#isWatching = true;
    // Check after I/O, so that replies that arrived during an event loop stall are read first.
    realClock.after(CHECK_MS, () => realClock.endOfTurn(() => this.#check()));
  }

  #check(): void {
    this.#isWatching = false;
    const nowMs = monotonicNow(realClock);
    const before = this.#silences;
    this.#silences = new Map();
    for (const connection of this.#connections()) {
      const oldest = connection.commandQueue?.peekFront();
      const { stream } = connection;
      if (oldest === undefined || stream === undefined) continue;
      const { bytesRead } = stream;
      let silence = before.get(connection);
      if (silence?.oldest !== oldest || silence.bytesRead !== bytesRead)
        silence = { oldest, bytesRead, limitMs: this.#limitOf(oldest), sinceMs: nowMs };
      this.#silences.set(connection, silence);
      if (nowMs - silence.sinceMs >= silence.limitMs && this.#mayClose(connection))
        stream.destroy(new Error(`The server has sent nothing for ${Math.round(silence.limitMs)} ms.`));
    }
    if (this.#silences.size > 0) this.#scheduleCheck();
  }

  /** Returns the client's connections. A `Cluster` has one for each server. */
  #connections(): readonly Connection[] {
    const client = this.#client;
    const nodes: unknown = hasMethod(client, "nodes") ? client.nodes() : undefined;
    return (Array.isArray(nodes) ? nodes : [client]) as readonly Connection[];
  }

  #limitOf({ command }: SentCommand): number {
    const state = largeStateIn(command.args);
    const timeoutMs = (state && this.#uploads.get(state)) ?? this.#latestTimeoutMs;
    return this.#isShared ? SHARED_FACTOR * timeoutMs : timeoutMs;
  }

  /** False if closing the connection would make the client resend the user's own commands, or stay disconnected. */
  #mayClose({ commandQueue, options }: Connection): boolean {
    if (!this.#isShared) return true;
    const isOurs = ({ command }: SentCommand): boolean =>
      command.args.some((arg) => typeof arg === "string" && arg.includes(KEY_PREFIX));
    if (commandQueue?.toArray().every(isOurs) !== true) return false;
    try {
      return valueAt(this.#client, ["isCluster"]) === true || typeof options?.retryStrategy?.(1) === "number";
    } catch {
      return false;
    }
  }
}
