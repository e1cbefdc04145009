import { randomInt } from "node:crypto";

/** Random, so that an attacker cannot choose names that collide in one bucket. No result or iteration order depends on it. */
const SEED = randomInt(2 ** 30);

const INITIAL_ROWS = 4;

/** A table of up to this many rows never shrinks, because request tables are filled and emptied constantly. */
const NO_SHRINK_ROWS = 1_024;

/** Number of low bits of a numeric key that are not mixed, so that consecutive serial numbers land in adjacent buckets. */
const UNMIXED_BITS = 4;

/** Keys and values are stored in pages, so that growing the table does not copy them. */
const PAGE_BITS = 10;
const PAGE_ROWS = 1 << PAGE_BITS;

/** Rows migrated to the new index per insertion while the table grows. Moving a million at once would block the event loop. */
const REHASH_BATCH_ROWS = 128;

const NO_ROW = -1;

// Offsets of a row's two cells: key and value in a page, hash and next row in the links array.
const KEY = 0;
const VALUE = 1;
const HASH = 0;
const NEXT = 1;

/**
 * An insertion-ordered map for two cases in which `Map` is slow:
 *
 * - A million keys. `Map` reads keys from all over the heap to search and to grow. This table stores their hashes contiguously.
 * - Short-lived entries. `Map` keeps reallocating its storage, and the abandoned storage keeps all values alive until a full
 *   garbage collection. This table reuses its rows.
 *
 * @typeParam K a string or a non-negative integer
 */
export class HashTable<K extends string | number, V> {
  #index = new RowIndex(INITIAL_ROWS);
  /** The previous index, while the table grows. The first `#rowsToRehash` rows are indexed only there. */
  #oldIndex: RowIndex | undefined;
  #rowsToRehash = 0;
  /** The key and value of each row. An undefined key marks a deleted row. */
  readonly #pages: unknown[][] = [new Array(2 * INITIAL_ROWS).fill(undefined)];
  /** Number of rows in use, including deleted rows. */
  #rows = 0;
  /** Number of leading rows that are known to be deleted. */
  #leadingDeleted = 0;
  #size = 0;
  /** The result of the last search, because one operation looks up the same key many times. Every write begins with a search. */
  #lastKey: K | undefined;
  #lastRow = NO_ROW;

  get size(): number {
    return this.#size;
  }

  get(key: K): V | undefined {
    const row = this.#size === 0 ? NO_ROW : this.#find(key);
    return row === NO_ROW ? undefined : this.#valueAt(row);
  }

  has(key: K): boolean {
    return this.#size > 0 && this.#find(key) !== NO_ROW;
  }

  set(key: K, value: V): void {
    if (this.#find(key) === NO_ROW) this.#lastRow = this.#addRow(hashOf(key));
    this.#write(this.#lastRow, key, value);
  }

  /** Returns false if the key was not present. */
  delete(key: K): boolean {
    if (!this.has(key)) return false;
    const row = this.#lastRow;
    this.#lastRow = NO_ROW;
    this.#indexOf(row).unlink(row);
    this.#write(row, undefined, undefined);
    this.#size -= 1;
    if (this.#size === 0 && this.#oldIndex === undefined) {
      this.#rows = 0;
      this.#leadingDeleted = 0;
    }
    const { capacity } = this.#index;
    if (capacity > NO_SHRINK_ROWS && 4 * this.#size < capacity) this.#rebuild(capacity / 2);
    return true;
  }

  /** Returns the oldest key, or undefined if the table is empty. */
  firstKey(): K | undefined {
    return this.#size === 0 ? undefined : this.#keyAt(this.#firstRow());
  }

  /** Counts the consecutive values that satisfy the predicate, starting from the oldest. */
  countOldest(passes: (value: V) => boolean): number {
    let count = 0;
    for (let row = this.#firstRow(); row < this.#rows; row += 1) {
      if (this.#keyAt(row) === undefined) continue;
      if (!passes(this.#valueAt(row))) break;
      count += 1;
    }
    return count;
  }

  /** Returns a copy, as `values` and `entries` do. Later changes to the table do not affect it. */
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
    while (this.#leadingDeleted < this.#rows && this.#keyAt(this.#leadingDeleted) === undefined)
      this.#leadingDeleted += 1;
    return this.#leadingDeleted;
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
    return (this.#pages[row >> PAGE_BITS] as unknown[])[offsetInPage(row) + KEY] as K | undefined;
  }

  #valueAt(row: number): V {
    return (this.#pages[row >> PAGE_BITS] as unknown[])[offsetInPage(row) + VALUE] as V;
  }

  #write(row: number, key: K | undefined, value: V | undefined): void {
    const page = this.#pages[row >> PAGE_BITS] as unknown[];
    page[offsetInPage(row) + KEY] = key;
    page[offsetInPage(row) + VALUE] = value;
  }

  #indexOf(row: number): RowIndex {
    return row < this.#rowsToRehash ? (this.#oldIndex as RowIndex) : this.#index;
  }

  #find(key: K): number {
    if (key === this.#lastKey) return this.#lastRow;
    const hash = hashOf(key);
    let row = this.#findIn(this.#index, key, hash);
    if (row === NO_ROW && this.#oldIndex !== undefined) row = this.#findIn(this.#oldIndex, key, hash);
    this.#lastKey = key;
    this.#lastRow = row;
    return row;
  }

  #findIn(index: RowIndex, key: K, hash: number): number {
    let row = index.mayHave(hash) ? index.first(hash) : NO_ROW;
    while (row !== NO_ROW && (index.hashAt(row) !== hash || this.#keyAt(row) !== key)) row = index.next(row);
    return row;
  }

  #addRow(hash: number): number {
    if (this.#rows === this.#index.capacity) this.#makeRoom();
    if (this.#oldIndex !== undefined) this.#rehashBatch(this.#oldIndex);
    const row = this.#rows;
    if (row >> PAGE_BITS === this.#pages.length) this.#pages.push(new Array(2 * PAGE_ROWS).fill(undefined));
    this.#rows += 1;
    this.#size += 1;
    this.#index.link(row, hash);
    return row;
  }

  #makeRoom(): void {
    const { capacity } = this.#index;
    if (2 * this.#size <= capacity) {
      this.#rebuild(capacity);
      return;
    }
    this.#oldIndex = this.#index;
    this.#rowsToRehash = capacity;
    this.#index = new RowIndex(2 * capacity);
  }

  #rehashBatch(former: RowIndex): void {
    const left = Math.max(0, this.#rowsToRehash - REHASH_BATCH_ROWS);
    const hasGaps = this.#rows > this.#size;
    for (let row = left; row < this.#rowsToRehash; row += 1) {
      if (!hasGaps || this.#keyAt(row) !== undefined) this.#index.link(row, former.hashAt(row));
    }
    this.#rowsToRehash = left;
    if (left === 0) this.#oldIndex = undefined;
  }

  /** Compacts the table by removing deleted rows, and rebuilds the index. */
  #rebuild(capacity: number): void {
    const index = capacity === this.#index.capacity ? this.#index.unlinkAll() : new RowIndex(capacity);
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
    this.#oldIndex = undefined;
    this.#rowsToRehash = 0;
    this.#rows = this.#size;
    this.#leadingDeleted = 0;
    this.#pages.splice(Math.ceil(capacity / PAGE_ROWS));
  }
}

/** Maps a hash to the rows that have it. */
class RowIndex {
  /** For each bucket, its first row. */
  readonly #buckets: Int32Array;
  /** A Bloom filter of each bucket's hashes. The filters fit in the CPU cache and rule out most absent keys. */
  readonly #filters: Uint8Array;
  /** For each row, its hash and the next row of its bucket. */
  readonly #links: Int32Array;

  /** @param capacity the number of rows and of buckets; a power of two */
  constructor(readonly capacity: number) {
    this.#buckets = new Int32Array(capacity).fill(NO_ROW);
    this.#filters = new Uint8Array(capacity);
    this.#links = new Int32Array(2 * capacity);
  }

  mayHave(hash: number): boolean {
    return ((this.#filters[hash & (this.capacity - 1)] as number) & bloomBit(hash)) !== 0;
  }

  first(hash: number): number {
    return this.#buckets[hash & (this.capacity - 1)] as number;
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
    const bucket = hash & (this.capacity - 1);
    this.#buckets[bucket] = row;
    this.#filters[bucket] = (this.#filters[bucket] as number) | bloomBit(hash);
  }

  unlink(row: number): void {
    const hash = this.hashAt(row);
    let before = this.first(hash);
    if (before === row) {
      this.#buckets[hash & (this.capacity - 1)] = this.next(row);
      return;
    }
    while (this.next(before) !== row) before = this.next(before);
    this.#links[2 * before + NEXT] = this.next(row);
  }

  /** Empties all buckets. The rows' hashes remain readable. */
  unlinkAll(): this {
    this.#buckets.fill(NO_ROW);
    this.#filters.fill(0);
    return this;
  }
}

/** Returns the Bloom filter bit of a hash, chosen by its top three bits, which are not used to choose the bucket. */
function bloomBit(hash: number): number {
  return 1 << (hash >>> 29);
}

/** Returns the offset of a row in its page. */
function offsetInPage(row: number): number {
  return 2 * (row & (PAGE_ROWS - 1));
}

// Caches the last hash, because one operation looks up the same name in several tables. Nodes in one OS process can
// safely share the cache, because it only memoizes a pure function.
let lastText = "";
let lastHash = hashOfText(lastText);

function hashOf(key: string | number): number {
  if (typeof key === "number") return hashOfNumber(key);
  if (key === lastText) return lastHash;
  lastHash = hashOfText(key);
  lastText = key;
  return lastHash;
}

/** Hashes the first `length` characters. The result differs between OS processes. */
export function hashOfText(text: string, length = text.length): number {
  let hash = SEED;
  for (let index = 0; index < length; index += 1) hash = mix(hash ^ text.charCodeAt(index));
  return mix(hash);
}

function hashOfNumber(number: number): number {
  const high = number > 0xffff_ffff ? mix(SEED ^ (number / 2 ** 32)) : SEED;
  return mix(mix(high ^ (number >>> UNMIXED_BITS))) ^ number;
}

function mix(hash: number): number {
  const spread = Math.imul(hash, 0x9e3779b1);
  return spread ^ (spread >>> 15);
}
