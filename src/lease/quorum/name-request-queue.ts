import { HashTable } from "../../kernel/collections/hash-table.ts";
import { BYTES_PER_REQUEST, ITEMS_PER_REQUEST, READS_PER_REQUEST } from "../limits.ts";
import type { AcquireItem, ConfirmItem, LeaseReply, LeaseRequest, ReleaseItem } from "../requests.ts";

/** A request about names. The others concern a whole session or server. */
export type NamesKind = Extract<LeaseRequest, { items: unknown } | { names: unknown }>["kind"];

/**
 * One name's part of a request. It is a class because, after one burst, V8 would allocate the objects of a literal in the old
 * generation for good. There they would keep each finished command alive until a full garbage collection.
 */
export class QueuedItem {
  /**
   * @param done called with undefined if no reply will come. The request may or may not have been executed.
   * @param isObsolete if it returns true when the item's turn comes, the item is dropped, and `done` is not called
   */
  constructor(
    readonly item: AcquireItem | ConfirmItem | ReleaseItem | { readonly name: string },
    readonly done: (reply: LeaseReply | undefined, index: number) => void,
    readonly isObsolete?: () => boolean,
  ) {}
}

export interface Batch {
  readonly kind: NamesKind;
  readonly number: number;
  /** When the first item was queued. */
  readonly queuedMs: number;
  readonly items: QueuedItem[];
  bytes: number;
  /** True if an earlier batch had a change to one of these names, so this one must not overtake it. */
  isDependent: boolean;
}

/** An upper bound on an encoded item without its name and value. */
const ITEM_BYTES = 48;

/**
 * The unsent requests about names for one server, merged into few. Different names are independent, so an item joins the latest
 * batch of its kind. It may overtake a read, whose lookup is still running, but no change to its own name. Only a release overtakes
 * the changes of other claims. Otherwise waiters that come and go on one name would need a request each, and delay all other names.
 */
export class NameRequestQueue {
  readonly #maxItems: number;
  #batches: Batch[] = [];
  #latestOfKind: { [Kind in NamesKind]?: Batch | undefined } = {};
  /** The latest batch that changes each name, and each claim. Complete only while there are several batches to keep in order. */
  #latestChange = new HashTable<string | number, Batch>();
  #lastNumber = 0;
  #wasOldestTaken = false;

  constructor(maxItems = ITEMS_PER_REQUEST) {
    this.#maxItems = maxItems;
  }

  /** The number of batches. */
  get size(): number {
    return this.#batches.length;
  }

  /** When the oldest item was queued. */
  get oldestMs(): number {
    return this.#batches[0]?.queuedMs ?? Number.POSITIVE_INFINITY;
  }

  add(kind: NamesKind, queued: QueuedItem, nowMs: number): void {
    const { item } = queued;
    const bytes = ITEM_BYTES + Buffer.byteLength(item.name) + ("value" in item ? item.value.length : 0);
    const maxItems = kind === "read" ? Math.min(READS_PER_REQUEST, this.#maxItems) : this.#maxItems;
    let batch = this.#latestOfKind[kind];
    if (batch !== undefined && (batch.items.length >= maxItems || batch.bytes + bytes > BYTES_PER_REQUEST))
      batch = undefined;
    const only = batch === undefined && this.#batches.length === 1 ? this.#batches[0] : undefined;
    if (only !== undefined) for (const earlier of only.items) this.#noteChange(earlier, only, only);
    const last = this.#latestChange.get(item.name);
    const after = kind === "release" && "claim" in item ? this.#latestChange.get(item.claim) : last;
    if (batch === undefined || batch.number < (after?.number ?? 0)) {
      this.#lastNumber += 1;
      batch = { kind, number: this.#lastNumber, queuedMs: nowMs, items: [], bytes: 0, isDependent: false };
      this.#batches.push(batch);
      this.#latestOfKind[kind] = batch;
    }
    batch.items.push(queued);
    batch.bytes += bytes;
    batch.isDependent ||= after !== undefined && after !== batch;
    // What follows the name's latest batch must also follow this release.
    const later = last !== undefined && last.number > batch.number ? last : batch;
    later.isDependent ||= last !== undefined && last !== batch;
    if (this.#batches.length > 1) this.#noteChange(queued, later, batch);
  }

  /** Removes the oldest batch. Every other turn goes to one of another kind, so that a lock need not wait for all lookups. */
  take(): Batch | undefined {
    const oldest = this.#batches[0]?.kind;
    // The first batch behind reads has no change ahead of it.
    const mayOvertake = ({ isDependent, kind }: Batch): boolean =>
      kind !== oldest && (!isDependent || oldest === "read");
    const index = this.#wasOldestTaken ? Math.max(0, this.#batches.findIndex(mayOvertake)) : 0;
    const [batch] = this.#batches.splice(index, 1);
    if (batch === undefined) return undefined;
    this.#wasOldestTaken = index === 0 && this.#batches.length > 0;
    if (this.#latestOfKind[batch.kind] === batch) this.#latestOfKind[batch.kind] = undefined;
    if (this.#latestChange.size === 0) return batch;
    for (const { item } of batch.items)
      for (const key of "claim" in item ? [item.name, item.claim] : [])
        if (this.#latestChange.get(key) === batch) this.#latestChange.delete(key);
    return batch;
  }

  takeAll(): readonly QueuedItem[] {
    const items = this.#batches.flatMap((batch) => batch.items);
    this.#batches = [];
    this.#latestOfKind = {};
    this.#latestChange = new HashTable();
    return items;
  }

  #noteChange({ item }: QueuedItem, ofName: Batch, ofClaim: Batch): void {
    if (!("claim" in item)) return;
    this.#latestChange.set(item.name, ofName);
    this.#latestChange.set(item.claim, ofClaim);
  }
}
