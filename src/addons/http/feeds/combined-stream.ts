import { createHash } from "node:crypto";
import { type SseStream, sseEvent } from "./event-stream.ts";
import type { FeedPosition, TableFeed } from "./feed.ts";
import { FeedReader } from "./feed-reader.ts";
import type { ChunkWriter } from "./write-scheduler.ts";

const DIGEST_CHARS = 12;
const ID = new RegExp(`^(\\d{1,15}(?:\\.\\d{1,15}){0,15})\\.([\\w-]{${DIGEST_CHARS}})$`);

interface CombinedStreamOptions {
  /** Feeds by table name, in the order in which they are sent. */
  readonly feeds: ReadonlyMap<string, TableFeed>;
  readonly isAdmin?: boolean;
  readonly stream: SseStream;
  readonly lastEventId: string | undefined;
  /** The JSON data of the `hello` event, which starts every connection. */
  readonly hello: string;
}

/**
 * Multiplexes several feeds into one event stream, because a browser opens at most six connections to a server across all tabs.
 * Each event's data is `{ table, data }`. A snapshot is sent completely before any event of another table, so that every change
 * can carry an id with the client's position in all feeds.
 */
export class CombinedStream implements ChunkWriter {
  readonly #feeds: readonly TableFeed[];
  readonly #stream: SseStream;
  readonly #readers: readonly FeedReader[];
  #digest: { readonly of: string; readonly text: string } | undefined;

  constructor({ feeds, hello, isAdmin = false, lastEventId, stream }: CombinedStreamOptions) {
    this.#feeds = [...feeds.values()];
    this.#stream = stream;
    const positions = this.#parse(lastEventId);
    this.#readers = Array.from(feeds, ([table, feed], index) => {
      return new FeedReader({
        feed,
        position: positions?.[index],
        isAdmin,
        isReconnect: lastEventId !== undefined,
        isWanted: undefined,
        format: (event, text) => sseEvent(event, `{"table":"${table}","data":${text}}`, this.#id()),
      });
    });
    stream.write(sseEvent("hello", hello));
  }

  /** Schedules this stream to write as much as the client can accept. Streams take turns. */
  pump(): void {
    this.#feeds[0]?.scheduler.schedule(this);
  }

  step(): number {
    if (!this.#stream.isWritable) return 0;
    const text = this.#nextChunk();
    if (text !== "") this.#stream.write(text);
    return text.length;
  }

  #nextChunk(): string {
    const needsSnapshot = this.#readers.find(({ position }) => position === undefined);
    if (needsSnapshot !== undefined) return needsSnapshot.nextChunk();
    for (const reader of this.#readers) {
      const text = reader.nextChunk();
      if (text !== "") return text;
    }
    return "";
  }

  /** Returns the event id: the position in each feed, then one digest of the epochs, which rarely change. */
  #id(): string | undefined {
    const positions: FeedPosition[] = [];
    // Called by the readers. There is no id while any reader has yet to finish its snapshot.
    for (const { position } of this.#readers) {
      if (position === undefined) return undefined;
      positions.push(position);
    }
    return `${positions.map(({ number }) => number).join(".")}.${this.#digestOf(positions)}`;
  }

  #parse(id: string | undefined): readonly FeedPosition[] | undefined {
    const [, numbers, digest] = ID.exec(id ?? "") ?? [];
    const heads = this.#feeds.map(({ head }) => head);
    const resumeNumbers = numbers?.split(".").map(Number) ?? [];
    if (resumeNumbers.length !== heads.length || digest !== this.#digestOf(heads)) return undefined;
    return heads.map(({ epoch }, index) => ({ epoch, number: resumeNumbers[index] ?? 0 }));
  }

  #digestOf(positions: readonly FeedPosition[]): string {
    const of = positions.map(({ epoch }) => epoch).join(" ");
    if (this.#digest?.of !== of) {
      const text = createHash("sha256").update(of).digest("base64url").slice(0, DIGEST_CHARS);
      this.#digest = { of, text };
    }
    return this.#digest.text;
  }
}
