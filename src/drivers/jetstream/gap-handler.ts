import type { LogMessage } from "./log-reader.ts";

/** Which messages the stream still has. Requested when a reader finds a gap in the sequence numbers. */
export interface StreamContents {
  /** The sequence number of the stream's first message. */
  readonly first: number;
  /** Later sequence numbers whose messages were permanently deleted. */
  readonly deleted: ReadonlySet<number>;
}

export interface GapResult {
  /** Messages that can be applied now, in order. */
  readonly ready: readonly LogMessage[];
  /** `ask`: query the stream's state before more can be read. `lacking`: this copy of the log lacks messages that others have. */
  readonly next: "read" | "ask" | "lacking";
}

/**
 * Handles gaps in the log's sequence numbers. A server whose account is full stores a message and then removes it, which leaves a
 * hole that all readers skip. But a message can also be missing because the log was truncated before this node read it, or
 * because this copy of the log lacks it, while other nodes have applied it. So a reader queries the stream **after** it has
 * received the message that follows the gap. If the message before the gap still exists, the log was not truncated up to there,
 * and the stream lists which of the missing messages were deleted.
 */
export class GapHandler {
  #last = 0;
  #waiting: LogMessage[] = [];
  /** The last message received before the stream was queried. The reply says nothing about later messages. */
  #queriedAt: number | undefined;

  /** Number of messages held back until the stream replies. */
  get size(): number {
    return this.#waiting.length;
  }

  take(message: LogMessage): GapResult {
    if (this.#queriedAt === undefined) return this.#release([message]);
    this.#waiting.push(message);
    return { ready: [], next: "read" };
  }

  onStreamState(contents: StreamContents): GapResult {
    const askedAt = this.#queriedAt ?? 0;
    this.#queriedAt = undefined;
    return this.#release(this.#waiting, contents, askedAt);
  }

  #release(messages: readonly LogMessage[], contents?: StreamContents, askedAt = 0): GapResult {
    const ready: LogMessage[] = [];
    this.#waiting = [];
    for (const [index, message] of messages.entries()) {
      const { at } = message;
      const last = this.#last;
      if (last === 0 || at <= last + 1) ready.push(message);
      else if (contents === undefined || at > askedAt) {
        this.#waiting = messages.slice(index);
        this.#queriedAt = this.#waiting.at(-1)?.at;
        return { ready, next: "ask" };
      } else if (contents.first > last) ready.push(message);
      else if (areDeleted(last + 1, at, contents)) ready.push({ ...message, follows: last });
      else return { ready, next: "lacking" };
      this.#last = at;
    }
    return { ready, next: "read" };
  }
}

function areDeleted(from: number, to: number, { deleted }: StreamContents): boolean {
  for (let at = from; at < to; at += 1) if (!deleted.has(at)) return false;
  return true;
}
