import { sseEvent } from "./event-stream.ts";
import type { FeedPosition, TableFeed } from "./feed.ts";
import { FeedReader } from "./feed-reader.ts";
import type { ChunkWriter } from "./write-scheduler.ts";

/** The destination that a watcher's events are written to. */
export interface FeedSink {
  readonly isWritable: boolean;
  write(text: string): void;
}

/** Sends one feed to one client as server-sent events, as fast as the client reads them. */
export class FeedStream implements ChunkWriter {
  readonly #feed: TableFeed;
  readonly #stream: FeedSink;
  readonly #reader: FeedReader;

  constructor(
    feed: TableFeed,
    stream: FeedSink,
    isWanted: ((key: string) => boolean) | undefined,
    lastEventId: string | undefined,
    isAdmin = false,
  ) {
    this.#feed = feed;
    this.#stream = stream;
    this.#reader = new FeedReader({
      feed,
      isAdmin,
      isWanted,
      position: parsePosition(lastEventId),
      isReconnect: lastEventId !== undefined,
      format: (event, text, position) => sseEvent(event, text, position && formatPosition(position)),
    });
  }

  /** Schedules this stream to write as much as the client can accept. Streams take turns. */
  pump(): void {
    this.#feed.scheduler.schedule(this);
  }

  step(): number {
    if (!this.#stream.isWritable) return 0;
    const text = this.#reader.nextChunk();
    if (text !== "") this.#stream.write(text);
    return text.length;
  }
}

function formatPosition({ epoch, number }: FeedPosition): string {
  return `${epoch}.${number}`;
}

function parsePosition(text: string | undefined): FeedPosition | undefined {
  const [, epoch, number] = /^([\w-]{1,64})\.(\d{1,15})$/.exec(text ?? "") ?? [];
  return epoch === undefined || number === undefined ? undefined : { epoch, number: Number(number) };
}
