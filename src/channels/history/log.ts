import { defineObject, type Self } from "../../index.ts";

/** A writer repeats a batch for at most 10 s, so its last batch number can be forgotten after this long. */
const WRITER_MS = 60_000;
/** When an alarm starts a stored log that a crash has left behind, so that it is deleted. A nearer alarm would keep it active. */
const ORPHAN_MS = 3_600_000;
/** A reply of `after` has at most this much, or one batch. */
const PAGE_BYTES = 262_144;

/** An event and its payload as JSON. */
export type Message = readonly [event: string, json: string];

/** The messages of one append. */
export interface Batch {
  /** Random, and chosen by the owner. If a split forks the log, a repeated append gets another tag in each fork. */
  readonly tag: string;
  readonly atMs: number;
  readonly bytes: number;
  readonly messages: readonly Message[];
}

interface Log {
  /** The cursor just before the first message: that of the last trimmed one, or a random one, so that a lost log never matches. */
  base: string;
  batches: Batch[];
  /** The last batch number of each writer. */
  writers: Map<string, readonly [number: number, atMs: number]>;
}

export interface Page {
  /** False if the log does not have the reader's cursor. The batches then start at `base`. */
  readonly continues: boolean;
  readonly base: string;
  readonly batches: readonly Batch[];
  readonly hasMore: boolean;
}

export interface LogSettings {
  readonly name: string;
  readonly historyBytes: number;
  readonly historyMs: number;
  readonly isStored: boolean;
  readonly random: () => string;
}

export type LogType = ReturnType<typeof defineLog>;

/** A cursor names a message, not a position. So it never matches in a log that was forked or rolled back before that message. */
export function cursorOf({ messages, tag }: Batch, index = messages.length - 1): string {
  return `${tag}.${index}`;
}

/** The memory of a message in a log, with an allowance for its encoding. */
export function bytesOf([event, json]: Message): number {
  return Buffer.byteLength(event) + Buffer.byteLength(json) + 8;
}

/** Defines the object that orders and keeps the messages of one topic. */
export function defineLog(settings: LogSettings) {
  const { historyMs, isStored, name, random } = settings;
  const setAlarm = (self: Self<Log>): void => {
    // Without a store, an alarm would keep the object active forever.
    if (isStored) self.alarm(historyMs + ORPHAN_MS);
  };
  return defineObject(`rollcall.history.${name}`, {
    state: (): Log => ({ base: random(), batches: [], writers: new Map() }),
    idleMs: historyMs,
    onStart: setAlarm,
    onAlarm: setAlarm,
    onStop(self, why) {
      // A log may also be stopped early to free memory.
      const isExpired = (self.state.batches.at(-1)?.atMs ?? 0) <= self.nowMs - historyMs;
      if (why === "idle" && isExpired) self.end({ forget: true });
    },
    calls: {
      append({ nowMs, state }, writer: string, number: number, messages: readonly Message[]): void {
        // A repeat, or a batch that its writer has given up and that must not follow a later one.
        if (number <= (state.writers.get(writer)?.[0] ?? 0)) return;
        state.writers.set(writer, [number, nowMs]);
        const bytes = messages.reduce((sum, message) => sum + bytesOf(message), 0);
        state.batches.push({ tag: random(), atMs: nowMs, bytes, messages });
        trim(state, nowMs, settings);
      },
    },
    reads: {
      head: ({ base, batches }): string => {
        const last = batches.at(-1);
        return last === undefined ? base : cursorOf(last);
      },
      after: pageAfter,
    },
  });
}

function trim(log: Log, nowMs: number, { historyBytes, historyMs }: LogSettings): void {
  let bytes = log.batches.reduce((sum, batch) => sum + batch.bytes, 0);
  let dropped = 0;
  for (const batch of log.batches.slice(0, -1)) {
    if (bytes <= historyBytes && batch.atMs > nowMs - historyMs) break;
    bytes -= batch.bytes;
    log.base = cursorOf(batch);
    dropped += 1;
  }
  log.batches.splice(0, dropped);
  for (const [writer, [, atMs]] of log.writers) if (atMs < nowMs - WRITER_MS) log.writers.delete(writer);
}

/** @param cursor the end of a batch, or a base */
function pageAfter({ base, batches }: Readonly<Log>, cursor: string | undefined): Page {
  const start = batches.findLastIndex((batch) => cursorOf(batch) === cursor) + 1;
  let end = start;
  for (let bytes = 0; end < batches.length; end += 1) {
    bytes += batches[end]?.bytes ?? 0;
    if (bytes > PAGE_BYTES && end > start) break;
  }
  const continues = start > 0 || cursor === base;
  return { continues, base, batches: batches.slice(start, end), hasMore: end < batches.length };
}
