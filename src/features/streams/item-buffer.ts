import { addCount } from "../../kernel/collections/add-count.ts";
import type { ByteBudget } from "../../kernel/memory/byte-budget.ts";
import { Value } from "../../kernel/values/value.ts";
import { isBuffer, isBytes, toLatin1 } from "../../kernel/values/value-bytes.ts";
import type { ByteLimit } from "../../kernel/values/value-walk.ts";
import { ITEM_OVERHEAD_BYTES } from "../methods/source-reader.ts";
import { type Item, packed } from "./protocol.ts";

const MAX_STRING_BYTES = 512;
/** What a stream may hold for a waiting reader above `limits.streamBytes`, so that small items still share round trips. */
const MIN_BUFFER_BYTES = 4_096;

const MIN_CHUNK_BYTES = 48 * 1024;

/** A `Value` is a whole `Batch` with one large byte array. Sending it as it is saves a copy on each node. */
type Kept = Item | Value;

const sizeOf = (item: Kept): number =>
  (item instanceof Value ? item.size : item.length) + ITEM_OVERHEAD_BYTES;

/** The latest items of a stream. An item's position is the number of items before it. */
export class ItemBuffer {
  /** The positions of the oldest item that is kept, and of the next one to come. */
  first = 0;
  end = 0;
  bytes = 0;
  readonly #maxBytes: number;
  readonly #budget: ByteBudget;
  /** Begins at the position `#offset`. The slots before `first` are empty. */
  #items: Kept[] = [];
  #offset = 0;
  /** How many readers need the items from each position on. No position is below `first`. */
  readonly #needed = new Map<number, number>();

  constructor(maxBytes: number, budget: ByteBudget) {
    this.#maxBytes = maxBytes;
    this.#budget = budget;
  }

  /** Adds or removes a reader's position. */
  need(position: number, change: 1 | -1): void {
    addCount(this.#needed, position, change);
  }

  /** Returns the bytes that the item counts. @throws InvalidArgumentError, LimitExceededError */
  push(value: unknown, limit: ByteLimit): number {
    const item = encode(value, this.end, limit);
    this.#items.push(item);
    this.end += 1;
    this.bytes += sizeOf(item);
    this.#budget.take(sizeOf(item));
    return sizeOf(item);
  }

  /** True if one more item may be pushed. Only for a reader that has caught up, it drops old items that no reader needs. */
  makeRoom(isAwaited: boolean): boolean {
    const minBytes = isAwaited ? MIN_BUFFER_BYTES : 0;
    while (this.bytes >= this.#maxBytes || (this.bytes >= minBytes && !this.#budget.hasRoom(0))) {
      if (!isAwaited || this.#needed.has(this.first)) return false;
      // The source may have no further item.
      if (this.first + 1 === this.end) break;
      this.#dropFirst();
    }
    return true;
  }

  /** Returns the items from a position on, until they reach `fullBytes`. Only a single item may exceed `maxBytes`. */
  read(position: number, fullBytes: number, maxBytes: number): { items: Item[]; isFull: boolean } | Value {
    const from = position - this.#offset;
    let [to, bytes] = [from, 0];
    for (let wireBytes = 0; to < this.#items.length && bytes < fullBytes; to += 1) {
      const item = this.#items[to] as Kept;
      if (item instanceof Value) {
        if (to === from) return item;
        break;
      }
      // A character can take two bytes on the wire.
      wireBytes += sizeOf(item) + (typeof item === "string" ? item.length : 0);
      if (wireBytes > maxBytes && to > from) break;
      bytes += sizeOf(item);
    }
    return {
      items: this.#items.slice(from, to) as Item[],
      isFull: bytes >= fullBytes || to < this.#items.length,
    };
  }

  clear(): void {
    while (this.first < this.end) this.#dropFirst();
  }

  #dropFirst(): void {
    const index = this.first - this.#offset;
    const bytes = sizeOf(this.#items[index] as Kept);
    this.#items[index] = "";
    this.first += 1;
    this.bytes -= bytes;
    this.#budget.release(bytes);
    if (2 * index < this.#items.length) return;
    this.#items = this.#items.slice(index + 1);
    this.#offset = this.first;
  }
}

function encode(value: unknown, at: number, limit: ByteLimit): Kept {
  if (isBytes(value) && value.length >= MIN_CHUNK_BYTES && sizeOf(value) <= limit.bytes)
    return packed({ at, items: [{ bytes: value, isBuffer: isBuffer(value) }], next: "more" });
  const { bytes } = Value.encode(value, limit, "item");
  if (bytes.length <= MAX_STRING_BYTES) return toLatin1(bytes);
  // A view would keep the encoder's whole buffer in memory.
  return bytes.length < bytes.buffer.byteLength ? bytes.slice() : bytes;
}
