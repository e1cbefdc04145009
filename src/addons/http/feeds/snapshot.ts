import type { FeedPosition, Row } from "./feed.ts";

/** Maximum rows per snapshot event, and the approximate number of characters per write. */
const ROWS_PER_PART = 500;
export const CHUNK_CHARS = 64 * 1024;

/** The part of a snapshot that is sent in one event. */
interface Part {
  /** The event's data, as JSON. */
  readonly text: string;
  /** Index of the first row of the next part, or undefined if this is the last part. */
  readonly next: number | undefined;
}

/** A table's rows at one feed position. They are serialized lazily in parts, which are cached for other readers. */
export class TableSnapshot {
  readonly position: FeedPosition;
  readonly #rows: readonly Row[];
  #parts: Map<number, Part> | undefined = new Map();

  constructor(position: FeedPosition, rows: readonly Row[]) {
    this.position = position;
    this.#rows = rows;
  }

  get size(): number {
    return this.#rows.length;
  }

  /** Returns the part that starts at row `from`. */
  part(from: number): Part {
    const cached = this.#parts?.get(from);
    if (cached !== undefined) return cached;
    const part = this.#make(from);
    this.#parts?.set(from, part);
    return part;
  }

  /** Stops caching parts, to free memory once no new reader will use this snapshot. Current readers serialize their own parts. */
  stopCaching(): void {
    this.#parts = undefined;
  }

  #make(from: number): Part {
    const items: string[] = [];
    let chars = 0;
    while (items.length < ROWS_PER_PART && chars < CHUNK_CHARS) {
      const text = this.#rows[from + items.length]?.text();
      if (text === undefined) break;
      items.push(text);
      chars += text.length;
    }
    const next = from + items.length;
    const isLast = next >= this.#rows.length;
    return { text: `{"items":[${items.join(",")}],"last":${isLast}}`, next: isLast ? undefined : next };
  }
}
