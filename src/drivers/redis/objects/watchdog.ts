import type { Socket } from "node:net";
import { extendWhileReceiving, type RequestTime } from "../../../features/objects/stores/request.ts";
import { monotonicNow } from "../../../kernel/time/clock.ts";
import { realClock } from "../../../kernel/time/real-clock.ts";
import { hasMethod } from "../../../kernel/validation/unknown-fields.ts";
import type { Argument } from "../client/connection.ts";
import { largeStateIn } from "./script.ts";

/** The parts of an `ioredis` connection that the watchdog reads. */
interface Connection {
  readonly stream?: Socket;
  readonly commandQueue?: { peekFront(): SentCommand | undefined };
}

interface SentCommand {
  readonly command: { readonly args: readonly unknown[] };
}

/** The oldest unanswered command of a connection, and since when nothing has arrived. */
interface Silence {
  readonly oldest: SentCommand;
  readonly bytesRead: number;
  readonly limitMs: number;
  readonly sinceMs: number;
}

const CHECK_MS = 250;

/**
 * Closes connections on which nothing arrives any more, so that the next try gets a new one. `ioredis` waits for ever by default, and its
 * `socketTimeout` would also end the upload of a large state.
 */
export class ConnectionWatchdog {
  readonly #client: unknown;
  /** The timeouts of large saves, by their state buffers. */
  readonly #uploads = new WeakMap<object, number>();
  #latestTimeoutMs = 0;
  #silences = new Map<Connection, Silence>();
  #isWatching = false;

  constructor(client: unknown) {
    this.#client = client;
  }

  onSent(request: RequestTime, args: readonly Argument[]): void {
    const state = largeStateIn(args);
    if (state !== undefined) this.#uploads.set(state, request.timeoutMs);
    this.#latestTimeoutMs = request.timeoutMs;
    this.#scheduleCheck();
    // Replies come in order, so any received data counts as progress for this request. A `Cluster` has no single connection.
    const { stream } = this.#client as Connection;
    if (stream !== undefined) extendWhileReceiving(request, () => stream.bytesRead);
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
      if (silence?.oldest !== oldest || silence.bytesRead !== bytesRead) {
        const state = largeStateIn(oldest.command.args);
        const limitMs = (state && this.#uploads.get(state)) ?? this.#latestTimeoutMs;
        silence = { oldest, bytesRead, limitMs, sinceMs: nowMs };
      }
      this.#silences.set(connection, silence);
      if (nowMs - silence.sinceMs >= silence.limitMs)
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
}
