import { randomInt } from "node:crypto";

/** Whoever chooses names must not be able to choose ones that share a bucket. No result and no order depends on it. */
const SEED = randomInt(2 ** 30);

const FIRST_ROWS = 4;

/** A table of up to so many rows never shrinks: one for requests is filled and emptied all the time. */
const KEPT_ROWS = 1_024;

/** So many bits of a number are not mixed: serials that follow each other then have buckets that do. */
const NEIGHBOUR_BITS = 4;

/** Keys and values stand in pages, so that growing does not move them. */
const PAGE_BITS = 10;
const PAGE_ROWS = 1 << PAGE_BITS;

/** With each new key, so many rows move to a new index. A million at once would hold the event loop up. */
const MOVED_AT_ONCE = 128;

const NO_ROW = -1;

// The two cells of a row, in a page and among the links.
const KEY = 0;
const VALUE = 1;
const HASH = 0;
const NEXT = 1;

/**
 * A map in the order of insertion, for two cases in which `Map` is slow:
 *
 * - A million keys. `Map` reads the keys themselves to search and to grow, all over the heap. This keeps their hashes side by side.
 * - Entries that come and go at once. `Map` then takes new storage again and again, and the storage that it leaves behind keeps
 *   all values alive until a full garbage collection. This uses its rows again.
 *
 * @typeParam K a text, or a whole number from 0
 */
export class HashTable<K extends string | number, V> {
  #index = new RowIndex(FIRST_ROWS);
  /** While the table grows: the former index. The first `#unmoved` rows are only in that one. */
  #former: RowIndex | undefined;
  #unmoved = 0;
  /** For each row, key and value. No key: deleted. */
  readonly #pages: unknown[][] = [new Array(2 * FIRST_ROWS).fill(undefined)];
  /** Rows in use, deleted ones too. */
  #rows = 0;
  /** So many rows at the front are known to be deleted. */
  #skipped = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(key: K): V | undefined {
    const row = this.#size === 0 ? NO_ROW : this.#find(key, hashOf(key));
    return row === NO_ROW ? undefined : this.#valueAt(row);
  }

  has(key: K): boolean {
    return this.#size > 0 && this.#find(key, hashOf(key)) !== NO_ROW;
  }

  set(key: K, value: V): void {
    const hash = hashOf(key);
    const row = this.#find(key, hash);
    this.#write(row === NO_ROW ? this.#addRow(hash) : row, key, value);
  }

  /** False: it was not there. */
  delete(key: K): boolean {
    const row = this.#size === 0 ? NO_ROW : this.#find(key, hashOf(key));
    if (row === NO_ROW) return false;
    this.#indexOf(row).unlink(row);
    this.#write(row, undefined, undefined);
    this.#size -= 1;
    if (this.#size === 0 && this.#former === undefined) {
      this.#rows = 0;
      this.#skipped = 0;
    }
    const { room } = this.#index;
    if (room > KEPT_ROWS && 4 * this.#size < room) this.#rebuild(room / 2);
    return true;
  }

  /** The oldest. */
  firstKey(): K | undefined {
    return this.#size === 0 ? undefined : this.#keyAt(this.#firstRow());
  }

  /** How many values in a row, from the oldest on, pass the test. */
  countOldest(passes: (value: V) => boolean): number {
    let count = 0;
    for (let row = this.#firstRow(); row < this.#rows; row += 1) {
      if (this.#keyAt(row) === undefined) continue;
      if (!passes(this.#valueAt(row))) break;
      count += 1;
    }
    return count;
  }

  /** A copy, like `values` and `entries`: later changes do not show in it. */
  keys(): K[] {
    return this.#column(KEY) as K[];
  }

  values(): V[] {
    return this.#column(VALUE) as V[];
  }

  entries(): [K, V][] {
    const values = this.values();
    return this.keys().map((key, index) => [key, values[index] as V]);
  }

  #firstRow(): number {
    while (this.#skipped < this.#rows && this.#keyAt(this.#skipped) === undefined) this.#skipped += 1;
    return this.#skipped;
  }

  #column(column: number): unknown[] {
    const items = new Array<unknown>(this.#size);
    let count = 0;
    for (const page of this.#pages) {
      for (let cell = 0; cell < page.length && count < items.length; cell += 2) {
        if (page[cell + KEY] === undefined) continue;
        items[count] = page[cell + column];
        count += 1;
      }
    }
    return items;
  }

  #keyAt(row: number): K | undefined {
    return (this.#pages[row >> PAGE_BITS] as unknown[])[cellOf(row) + KEY] as K | undefined;
  }

  #valueAt(row: number): V {
    return (this.#pages[row >> PAGE_BITS] as unknown[])[cellOf(row) + VALUE] as V;
  }

  #write(row: number, key: K | undefined, value: V | undefined): void {
    const page = this.#pages[row >> PAGE_BITS] as unknown[];
    page[cellOf(row) + KEY] = key;
    page[cellOf(row) + VALUE] = value;
  }

  #indexOf(row: number): RowIndex {
    return row < this.#unmoved ? (this.#former as RowIndex) : this.#index;
  }

  #find(key: K, hash: number): number {
    const row = this.#findIn(this.#index, key, hash);
    return row !== NO_ROW || this.#former === undefined ? row : this.#findIn(this.#former, key, hash);
  }

  #findIn(index: RowIndex, key: K, hash: number): number {
    let row = index.mayHave(hash) ? index.first(hash) : NO_ROW;
    while (row !== NO_ROW && (index.hashAt(row) !== hash || this.#keyAt(row) !== key)) row = index.next(row);
    return row;
  }

  #addRow(hash: number): number {
    if (this.#rows === this.#index.room) this.#makeRoom();
    if (this.#former !== undefined) this.#moveSome(this.#former);
    const row = this.#rows;
    if (row >> PAGE_BITS === this.#pages.length) this.#pages.push(new Array(2 * PAGE_ROWS).fill(undefined));
    this.#rows += 1;
    this.#size += 1;
    this.#index.link(row, hash);
    return row;
  }

  #makeRoom(): void {
    const { room } = this.#index;
    if (2 * this.#size <= room) {
      this.#rebuild(room);
      return;
    }
    this.#former = this.#index;
    this.#unmoved = room;
    this.#index = new RowIndex(2 * room);
  }

  #moveSome(former: RowIndex): void {
    const left = Math.max(0, this.#unmoved - MOVED_AT_ONCE);
    const hasGaps = this.#rows > this.#size;
    for (let row = left; row < this.#unmoved; row += 1) {
      if (!hasGaps || this.#keyAt(row) !== undefined) this.#index.link(row, former.hashAt(row));
    }
    this.#unmoved = left;
    if (left === 0) this.#former = undefined;
  }

  /** Closes the gaps that deleted rows have left. */
  #rebuild(room: number): void {
    const index = room === this.#index.room ? this.#index.unlinkAll() : new RowIndex(room);
    for (let from = 0, to = 0; to < this.#size; from += 1) {
      const key = this.#keyAt(from);
      if (key === undefined) continue;
      const value = this.#valueAt(from);
      this.#write(from, undefined, undefined);
      this.#write(to, key, value);
      index.link(to, this.#indexOf(from).hashAt(from));
      to += 1;
    }
    this.#index = index;
    this.#former = undefined;
    this.#unmoved = 0;
    this.#rows = this.#size;
    this.#skipped = 0;
    this.#pages.splice(Math.ceil(room / PAGE_ROWS));
  }
}

/** Finds the rows of a hash. */
class RowIndex {
  /** For each bucket, its first row. */
  readonly #buckets: Int32Array;
  /** For each bucket, a Bloom filter of its hashes. A new key is mostly known as such from these, which fit into a cache. */
  readonly #filters: Uint8Array;
  /** For each row, its hash and the next row of its bucket. */
  readonly #links: Int32Array;

  /** @param room how many rows it takes, and how many buckets it has: a power of two */
  constructor(readonly room: number) {
    this.#buckets = new Int32Array(room).fill(NO_ROW);
    this.#filters = new Uint8Array(room);
    this.#links = new Int32Array(2 * room);
  }

  mayHave(hash: number): boolean {
    return ((this.#filters[hash & (this.room - 1)] as number) & bitOf(hash)) !== 0;
  }

  first(hash: number): number {
    return this.#buckets[hash & (this.room - 1)] as number;
  }

  next(row: number): number {
    return this.#links[2 * row + NEXT] as number;
  }

  hashAt(row: number): number {
    return this.#links[2 * row + HASH] as number;
  }

  link(row: number, hash: number): void {
    this.#links[2 * row + HASH] = hash;
    this.#links[2 * row + NEXT] = this.first(hash);
    const bucket = hash & (this.room - 1);
    this.#buckets[bucket] = row;
    this.#filters[bucket] = (this.#filters[bucket] as number) | bitOf(hash);
  }

  unlink(row: number): void {
    const hash = this.hashAt(row);
    let before = this.first(hash);
    if (before === row) {
      this.#buckets[hash & (this.room - 1)] = this.next(row);
      return;
    }
    while (this.next(before) !== row) before = this.next(before);
    this.#links[2 * before + NEXT] = this.next(row);
  }

  /** Their hashes can still be read. */
  unlinkAll(): this {
    this.#buckets.fill(NO_ROW);
    this.#filters.fill(0);
    return this;
  }
}

/** By its highest three bits, which do not choose the bucket. */
function bitOf(hash: number): number {
  return 1 << (hash >>> 29);
}

/** Where a row begins in its page. */
function cellOf(row: number): number {
  return 2 * (row & (PAGE_ROWS - 1));
}

// One operation asks several tables for the same name, and each of them several times. Nodes of one process share
// this, which they cannot notice: it only remembers a pure function.
let lastText = "";
let lastHash = hashOfText(lastText);

function hashOf(key: string | number): number {
  if (typeof key === "number") return hashOfNumber(key);
  if (key !== lastText) lastHash = hashOfText(key);
  // Also in place of an equal one: the very same string is compared without being read.
  lastText = key;
  return lastHash;
}

function hashOfText(text: string): number {
  let hash = SEED;
  for (let index = 0; index < text.length; index += 1) hash = mix(hash ^ text.charCodeAt(index));
  return mix(hash);
}

function hashOfNumber(number: number): number {
  const high = number > 0xffff_ffff ? mix(SEED ^ (number / 2 ** 32)) : SEED;
  return mix(mix(high ^ (number >>> NEIGHBOUR_BITS))) ^ number;
}

function mix(hash: number): number {
  const spread = Math.imul(hash, 0x9e3779b1);
  return spread ^ (spread >>> 15);
}
