import { hashOfText } from "./hash-table.ts";

/** Building the index costs a few scans, so a table that is rarely searched gets none. */
const SCANS_BEFORE_INDEX = 8;

/** Maximum rows over all prefix lengths, at 5 bytes each. A further length uses the chains of a shorter one, or a scan. */
const MAX_ROWS = 8_000_000;
const ROWS_PER_BUCKET = 4;

/** If more than this fraction of the keys matches, a scan is faster. */
const MAX_MATCHING_FRACTION = 1 / 8;

const NO_ROW = -1;

interface Table {
  has(key: string): boolean;
  keys(): Iterable<string>;
}

/** Links the rows whose prefixes of one length fall into the same hash bucket, newest first. */
interface Chains {
  readonly length: number;
  readonly newest: Int32Array;
  readonly previous: Int32Array;
  linkedRows: number;
}

/**
 * Finds the keys of an insertion-ordered table by prefix. Searches build the index, so that writes stay cheap. It is dropped once half
 * of the table has changed.
 */
export class PrefixIndex {
  readonly #table: Table;
  readonly #byLength = new Map<number, Chains>();
  /** The keys in order of insertion, including deleted ones. Undefined while there is no index. */
  #rows: string[] | undefined;
  #changesLeft = 0;
  #scans = 0;

  constructor(table: Table) {
    this.#table = table;
  }

  /** Must be called when the table has gained or lost a key. */
  changed(key: string): void {
    if (this.#rows === undefined) return;
    if (this.#table.has(key)) this.#rows.push(key);
    this.#changesLeft -= 1;
    if (this.#changesLeft > 0) return;
    this.#rows = undefined;
    this.#byLength.clear();
    this.#scans = 0;
  }

  /** Returns the keys with the prefix in the table's order, or undefined if the caller should scan the table. */
  find(prefix: string): string[] | undefined {
    if (prefix === "") return undefined;
    if (this.#rows === undefined) {
      this.#scans += 1;
      if (this.#scans <= SCANS_BEFORE_INDEX) return undefined;
      this.#rows = [...this.#table.keys()];
      this.#changesLeft = 1 + Math.floor(this.#rows.length / 2);
    }
    const rows = this.#rows;
    const chains = this.#chainsFor(prefix.length, rows.length + this.#changesLeft);
    if (chains === undefined) return undefined;
    const { length, newest, previous } = chains;
    const bucketOf = (key: string): number =>
      (hashOfText(key, Math.min(length, key.length)) >>> 1) % newest.length;
    for (; chains.linkedRows < rows.length; chains.linkedRows += 1) {
      const bucket = bucketOf(rows[chains.linkedRows] as string);
      previous[chains.linkedRows] = newest[bucket] as number;
      newest[bucket] = chains.linkedRows;
    }
    const found: string[] = [];
    for (let row = newest[bucketOf(prefix)] as number; row !== NO_ROW; row = previous[row] as number) {
      const key = rows[row] as string;
      if (key.startsWith(prefix)) found.push(key);
      if (found.length > rows.length * MAX_MATCHING_FRACTION) return undefined;
    }
    // A key that was deleted and added again has several rows. The newest gives its place in the table.
    return [...new Set(found)].filter((key) => this.#table.has(key)).reverse();
  }

  #chainsFor(length: number, capacity: number): Chains | undefined {
    if (!this.#byLength.has(length) && (this.#byLength.size + 1) * capacity <= MAX_ROWS) {
      const newest = new Int32Array(Math.ceil(capacity / ROWS_PER_BUCKET)).fill(NO_ROW);
      this.#byLength.set(length, { length, newest, previous: new Int32Array(capacity), linkedRows: 0 });
    }
    return this.#byLength.get(Math.max(...[...this.#byLength.keys()].filter((each) => each <= length)));
  }
}
