import type { FeedPosition, TableFeed } from "./feed.ts";
import { CHUNK_CHARS, type TableSnapshot } from "./snapshot.ts";

type SnapshotEventName = "state" | "resync";

/** Formats an event. `position` is the feed position after the event, or undefined in the middle of a snapshot. */
type FormatEvent = (event: string, text: string, position: FeedPosition | undefined) => string;

interface FeedReaderOptions {
  readonly feed: TableFeed;
  /** Filter by key. Undefined selects all rows, which lets readers share one snapshot. */
  readonly isWanted: ((key: string) => boolean) | undefined;
  /** The position to resume from, if the feed still has the changes after it. */
  readonly position: FeedPosition | undefined;
  /** True if the client is reconnecting. A snapshot is then sent as `resync` instead of `state`. */
  readonly isReconnect: boolean;
  readonly isAdmin: boolean;
  readonly format: FormatEvent;
}

/**
 * One client's cursor in a feed. It yields a snapshot of the table as `state` events, the last with `last: true`, and then each
 * change. A reconnecting client resumes from its position if the feed still has it. Otherwise, or if the client falls behind, it
 * gets a new snapshot as `resync` events. No events are buffered per client.
 */
export class FeedReader {
  readonly #options: FeedReaderOptions;
  #position: FeedPosition | undefined;
  /** The event name for the current or next snapshot. */
  #snapshotEvent: SnapshotEventName;
  /** The snapshot being sent, and the index of its next row. */
  #snapshot: TableSnapshot | undefined;
  #nextRow = 0;

  constructor(options: FeedReaderOptions) {
    this.#options = options;
    const { feed, isReconnect, position } = options;
    this.#snapshotEvent = isReconnect ? "resync" : "state";
    if (position !== undefined && feed.isRetained(position)) this.#position = position;
  }

  /** The position in the feed. Undefined until the snapshot has been sent completely. */
  get position(): FeedPosition | undefined {
    return this.#position;
  }

  /** Returns about one chunk of formatted events, or "" if there are none. */
  nextChunk(): string {
    if (this.#position === undefined) return this.#rows();
    if (this.#options.feed.isRetained(this.#position)) return this.#changes(this.#position);
    this.#position = undefined;
    this.#snapshotEvent = "resync";
    return this.#rows();
  }

  #rows(): string {
    const { feed, isAdmin, isWanted, format } = this.#options;
    // Take the snapshot lazily, so that clients waiting for their turn do not each hold one in memory.
    this.#snapshot ??= feed.snapshot(isWanted, isAdmin);
    const { position } = this.#snapshot;
    const { next, text } = this.#snapshot.part(this.#nextRow);
    this.#nextRow = next ?? 0;
    if (next === undefined) {
      this.#snapshot = undefined;
      this.#position = position;
    }
    return format(this.#snapshotEvent, text, this.#position);
  }

  #changes(from: FeedPosition): string {
    const { feed, isAdmin, isWanted, format } = this.#options;
    let text = "";
    let position = from;
    while (text.length < CHUNK_CHARS) {
      const change = feed.next(position);
      if (change === undefined) break;
      position = { epoch: position.epoch, number: change.number };
      this.#position = position;
      // Redact first, or a client could probe for hidden keys with its filter.
      const shown = isAdmin ? change : feed.redact(change);
      if (shown && (isWanted?.(shown.key) ?? true)) text += format(shown.event, shown.text, position);
    }
    return text;
  }
}
