import { BusClosedError, LimitExceededError, TimeoutError } from "../../../index.ts";
import { monotonicNow, pause } from "../../../kernel/clock.ts";
import { evictOldest } from "../../../kernel/evict-oldest.ts";
import type { Gauges } from "../../../kernel/gauges.ts";
import { asInternal } from "../../../kernel/internal.ts";
import { exponentialBackoff } from "../../../kernel/random.ts";
import type { FeedParts } from "../feed.ts";
import { bytesOf, type LogType, type Message } from "./log.ts";

const BATCH_BYTES = 32_768;
/** A broadcast fails if it is not saved within this time. */
const APPEND_MS = 10_000;
/** An attempt is repeated after this long, because its request or reply may have been lost. */
const ATTEMPT_MS = 3_000;
const RETRY_MS = { first: 25, last: 500 } as const;
/** Estimated memory of a queued broadcast besides its text. */
const ENTRY_BYTES = 256;
/** A cursor is needed only for the moment in which other nodes may lack its message. */
const MAX_SAVED_CURSORS = 1_000;

export interface AppendLimits {
  readonly historyBytes: number;
  readonly historyQueueBytes: number;
}

interface Entry {
  readonly message: Message;
  readonly bytes: number;
  readonly expiresAtMs: number;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

/** Writes this node's broadcasts to the logs. Each topic has one append in flight, which keeps their order. */
export class Appender {
  readonly #parts: FeedParts;
  readonly #type: LogType;
  readonly #limits: AppendLimits;
  readonly #writer: string;
  readonly #topics = new Map<string, { readonly queue: Entry[]; readonly done: Promise<void> }>();
  /** By topic, the most recent last. */
  readonly #savedCursors = new Map<string, string>();
  #batches = 0;
  #bytes = 0;

  /** @param writer unique in the cluster */
  constructor(parts: FeedParts, type: LogType, limits: AppendLimits, writer: string) {
    this.#parts = parts;
    this.#type = type;
    this.#limits = limits;
    this.#writer = writer;
  }

  append(topic: string, message: Message): Promise<void> {
    const { historyBytes, historyQueueBytes } = this.#limits;
    const bytes = bytesOf(message);
    return new Promise((resolve, reject) => {
      if (bytes > historyBytes)
        throw new LimitExceededError(
          "historyBytes",
          historyBytes,
          "The message is too large for the history",
        );
      if (this.#bytes + bytes > historyQueueBytes)
        throw new LimitExceededError(
          "historyQueueBytes",
          historyQueueBytes,
          "Too many broadcasts are unsaved",
        );
      this.#bytes += bytes + ENTRY_BYTES;
      const entry = {
        message,
        bytes,
        expiresAtMs: monotonicNow(this.#parts.clock) + APPEND_MS,
        resolve,
        reject,
      };
      const running = this.#topics.get(topic);
      const queue = running?.queue ?? [];
      queue.push(entry);
      if (running === undefined) this.#topics.set(topic, { queue, done: this.#writeAll(topic, queue) });
    });
  }

  /** Returns the end of the log as of this node's last append, if that was recent. */
  lastSaved(topic: string): string | undefined {
    return this.#savedCursors.get(topic);
  }

  async flushed(): Promise<void> {
    await Promise.all([...this.#topics.values()].map(({ done }) => done));
  }

  readGauges(gauges: Gauges): void {
    gauges.releases({ historyQueueBytes: this.#bytes, historyQueues: this.#topics.size });
  }

  /** Never rejects. */
  async #writeAll(topic: string, queue: Entry[]): Promise<void> {
    while (queue.length > 0) {
      // This collects the broadcasts of one tick, and lets the mirrors read between two batches.
      await new Promise<void>((resolve) => this.#parts.clock.endOfTurn(resolve));
      await this.#write(topic, queue.splice(0, this.#batchLength(queue)), queue);
    }
    this.#topics.delete(topic);
  }

  #batchLength(queue: readonly Entry[]): number {
    // Logs are trimmed by whole batches, so one batch must be a small part of a log.
    const maxBytes = Math.min(BATCH_BYTES, this.#limits.historyBytes / 8);
    let bytes = 0;
    const end = queue.findIndex((entry) => {
      bytes += entry.bytes;
      return bytes > maxBytes;
    });
    return end === -1 ? queue.length : Math.max(1, end);
  }

  async #write(topic: string, batch: Entry[], queue: Entry[]): Promise<void> {
    const { clock, node } = this.#parts;
    const messages = batch.map(({ message }) => message);
    this.#batches += 1;
    const number = this.#batches;
    for (let failures = 0; batch[0] !== undefined; failures += 1) {
      const timeoutMs = Math.max(
        1,
        Math.min(ATTEMPT_MS, Math.ceil(batch[0].expiresAtMs - monotonicNow(clock))),
      );
      try {
        const cursor = await node
          .object(this.#type, topic, asInternal({ timeoutMs }))
          .append(this.#writer, number, messages);
        this.#savedCursors.delete(topic);
        if (cursor !== undefined) this.#savedCursors.set(topic, cursor);
        evictOldest(this.#savedCursors, MAX_SAVED_CURSORS);
        for (const entry of this.#take(batch, batch.length)) entry.resolve();
      } catch (cause) {
        if (isFinal(cause)) for (const entry of this.#take(batch, batch.length)) entry.reject(cause);
        const remainingMs = (batch[0]?.expiresAtMs ?? 0) - monotonicNow(clock);
        if (remainingMs > 0)
          await pause(clock, Math.min(remainingMs, exponentialBackoff(RETRY_MS, failures)));
        this.#rejectExpired(topic, batch, cause);
        this.#rejectExpired(topic, queue, cause);
      }
    }
  }

  #rejectExpired(topic: string, entries: Entry[], cause: unknown): void {
    const nowMs = monotonicNow(this.#parts.clock);
    const first = entries.findIndex(({ expiresAtMs }) => expiresAtMs > nowMs);
    if (first === 0) return;
    const error = new TimeoutError(
      `A broadcast to ${JSON.stringify(topic)}`,
      APPEND_MS,
      [],
      " It may have been saved.",
    );
    error.cause = cause;
    for (const entry of this.#take(entries, first === -1 ? entries.length : first)) entry.reject(error);
  }

  #take(entries: Entry[], count: number): readonly Entry[] {
    const taken = entries.splice(0, count);
    for (const { bytes } of taken) this.#bytes -= bytes + ENTRY_BYTES;
    return taken;
  }
}

/** True if a repeat would fail in the same way. */
function isFinal(error: unknown): boolean {
  return (
    error instanceof BusClosedError || (error instanceof LimitExceededError && error.limit === "messageBytes")
  );
}
