import type { Feed, Place } from "./feed.ts";
import { CHUNK_CHARS, type Snapshot } from "./snapshot.ts";

type Beginning = "state" | "resync";

/** Formats an event. `place` is the feed position after the event, or undefined in the middle of a snapshot. */
type Show = (event: string, text: string, place: Place | undefined) => string;

interface FeedReaderOptions {
  readonly feed: Feed;
  /** Filter by key. Undefined selects all rows, which lets readers share one snapshot. */
  readonly isWanted: ((key: string) => boolean) | undefined;
  /** The position to resume from, if the feed still has the changes after it. */
  readonly place: Place | undefined;
  /** True if the client is reconnecting. A snapshot is then sent as `resync` instead of `state`. */
  readonly isBack: boolean;
  readonly show: Show;
}

/**
 * One client's cursor in a feed. It yields a snapshot of the table as `state` events, the last with `last: true`, and then each
 * change. A reconnecting client resumes from its position if the feed still has it. Otherwise, or if the client falls behind, it
 * gets a new snapshot as `resync` events. No events are buffered per client.
 */
export class FeedReader {
  readonly #options: FeedReaderOptions;
  #place: Place | undefined;
  /** The event name for the current or next snapshot. */
  #beginning: Beginning;
  /** The snapshot being sent, and the index of its next row. */
  #snapshot: Snapshot | undefined;
  #next = 0;

  constructor(options: FeedReaderOptions) {
    this.#options = options;
    const { feed, isBack, place } = options;
    this.#beginning = isBack ? "resync" : "state";
    if (place !== undefined && feed.isKept(place)) this.#place = place;
  }

  /** The position in the feed. Undefined until the snapshot has been sent completely. */
  get place(): Place | undefined {
    return this.#place;
  }

  /** Returns about one chunk of formatted events, or "" if there are none. */
  take(): string {
    if (this.#place === undefined) return this.#rows();
    if (this.#options.feed.isKept(this.#place)) return this.#changes(this.#place);
    this.#place = undefined;
    this.#beginning = "resync";
    return this.#rows();
  }

  #rows(): string {
    const { feed, isWanted, show } = this.#options;
    // Take the snapshot lazily, so that clients waiting for their turn do not each hold one in memory.
    this.#snapshot ??= feed.snapshot(isWanted);
    const { place } = this.#snapshot;
    const { next, text } = this.#snapshot.part(this.#next);
    this.#next = next ?? 0;
    if (next === undefined) {
      this.#snapshot = undefined;
      this.#place = place;
    }
    return show(this.#beginning, text, this.#place);
  }

  #changes(from: Place): string {
    const { feed, isWanted, show } = this.#options;
    let text = "";
    let place = from;
    while (text.length < CHUNK_CHARS) {
      const change = feed.next(place);
      if (change === undefined) break;
      place = { epoch: place.epoch, number: change.number };
      this.#place = place;
      if (isWanted?.(change.key) ?? true) text += show(change.event, change.text, place);
    }
    return text;
  }
}
