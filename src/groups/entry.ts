import type { ByteBudget } from "../kernel/byte-budget.ts";
import { flattened } from "../kernel/flattened.ts";
import { hashNumber } from "../kernel/hash.ts";
import { HashTable } from "../kernel/hash-table.ts";
import { makePid, type NodeId } from "../kernel/ids.ts";
import { memoryOfMeta } from "../kernel/memory-estimate.ts";
import { showMeta, Value } from "../kernel/value.ts";
import type { Group } from "./group.ts";
import type { MemberPut } from "./group-ops.ts";
import type { Member } from "./types.ts";

/** A process with up to this many entries uses an array. Scanning so few is as fast as a Map, which takes 200 bytes empty. */
const FEW = 8;

/** Bytes that an entry and its index slot count against `limits.tableBytes`, without metadata. */
export const MEMBER_BYTES = 128;

/** Fields that consecutively joining members usually have in common. Their entries share one such object to save memory. */
export interface Terms {
  readonly owner: Owner;
  readonly meta: Value;
  readonly joins: number;
  /** Number of entries that share this object. Their metadata counts against the budget once. */
  entries: number;
}

/**
 * One process's membership in one group. There may be a million entries, so an entry stores the parts of the pid rather than the
 * string, and doubles as a linked-list node in large groups. Its content is immutable (a write replaces the entry), so snapshots
 * may reference it.
 */
export class Entry {
  /** Links in the list of the group's members on the same node. Maintained by `Group`. */
  previous: Entry | undefined = undefined;
  next: Entry | undefined = undefined;

  constructor(
    readonly group: Group,
    readonly serial: number,
    /** Log sequence number of the operation that last wrote the entry. */
    readonly sequence: number,
    readonly terms: Terms,
  ) {}

  get owner(): Owner {
    return this.terms.owner;
  }

  get meta(): Value {
    return this.terms.meta;
  }

  get joins(): number {
    return this.terms.joins;
  }

  /** The operation that recreates this entry, for snapshots. */
  get operation(): MemberPut {
    const { group, serial, meta, joins } = this;
    return { kind: "memberPut", group: group.name, serial, meta, joins };
  }

  toMember(): Member {
    const pid = makePid(this.owner.id, this.serial);
    const member: Member = { pid, meta: undefined, node: this.owner.id, joins: this.joins };
    return showMeta(member, this.meta);
  }
}

/** The entries of one process, in join order. Most processes have one; the process that relays topics may have a million. */
type Memberships = Entry | readonly Entry[] | Map<string, Entry>;

/** The group memberships of all processes of one node. */
export class Owner {
  readonly #bySerial = new HashTable<number, Memberships>();
  #size = 0;
  #digest = 0;
  readonly #plain: Terms = { owner: this, meta: Value.undefined, joins: 1, entries: 0 };
  #latest = this.#plain;

  readonly #budget: ByteBudget;

  constructor(
    readonly id: NodeId,
    budget: ByteBudget,
  ) {
    this.#budget = budget;
  }

  get isEmpty(): boolean {
    return this.#bySerial.size === 0;
  }

  /**
   * Order-independent checksum of the entries' sequence numbers. A sequence number identifies an operation, and so the entry's
   * whole content. Equal digests therefore mean equal tables, except with probability 1 in 2^32.
   */
  get digest(): number {
    return this.#digest;
  }

  find(group: string, serial: number): Entry | undefined {
    const held = this.#bySerial.get(serial);
    if (held === undefined) return undefined;
    return held instanceof Map ? held.get(group) : listOf(held).find((entry) => entry.group.name === group);
  }

  add(entry: Entry): void {
    const held = this.#bySerial.get(entry.serial);
    if (held === undefined) this.#bySerial.set(entry.serial, entry);
    else if (held instanceof Map) held.set(entry.group.name, entry);
    else this.#keep(entry.serial, listOf(held).concat(entry));
    this.#take(entry);
    this.#size += 1;
    this.#digest = (this.#digest + hashNumber(entry.sequence)) >>> 0;
  }

  remove(entry: Entry): void {
    const held = this.#bySerial.get(entry.serial);
    // A process's only entry must be stored without a collection, because `entries` relies on that.
    if (held instanceof Map && held.size > 2) held.delete(entry.group.name);
    else
      this.#keep(
        entry.serial,
        listOf(held).filter((other) => other !== entry),
      );
    this.#release(entry);
    this.#size -= 1;
    this.#digest = (this.#digest - hashNumber(entry.sequence)) >>> 0;
  }

  /** Replaces a member's entry with its rewritten version, keeping its position in the join order. */
  replace(before: Entry, after: Entry): void {
    this.#take(after);
    this.#release(before);
    const held = this.#bySerial.get(after.serial);
    if (held instanceof Map) held.set(after.group.name, after);
    else
      this.#keep(
        after.serial,
        listOf(held).map((entry) => (entry === before ? after : entry)),
      );
    this.#digest = (this.#digest - hashNumber(before.sequence) + hashNumber(after.sequence)) >>> 0;
  }

  /** Returns the shared fields for a new entry, reusing the previous object if they are equal. */
  termsOf({ meta, joins }: MemberPut): Terms {
    if (meta === Value.undefined && joins === 1) return this.#plain;
    const isSame = this.#latest.joins === joins && Buffer.compare(this.#latest.meta.bytes, meta.bytes) === 0;
    if (!isSame) this.#latest = { owner: this, meta, joins, entries: 0 };
    return this.#latest;
  }

  /** Returns the entries of one process, newest first. */
  entriesOf(serial: number): Entry[] {
    return listOf(this.#bySerial.get(serial)).toReversed();
  }

  entries(): Entry[] {
    return flattened(this.#bySerial.values(), this.#size, (held) =>
      held instanceof Entry ? [held] : listOf(held).toReversed(),
    );
  }

  #take({ terms }: Entry): void {
    this.#budget.take(MEMBER_BYTES + (terms.entries === 0 ? memoryOfMeta(terms.meta) : 0));
    terms.entries += 1;
  }

  #release({ terms }: Entry): void {
    terms.entries -= 1;
    this.#budget.release(MEMBER_BYTES + (terms.entries === 0 ? memoryOfMeta(terms.meta) : 0));
  }

  #keep(serial: number, entries: readonly Entry[]): void {
    const [first] = entries;
    if (first === undefined) this.#bySerial.delete(serial);
    else if (entries.length <= FEW) this.#bySerial.set(serial, entries.length === 1 ? first : entries);
    else this.#bySerial.set(serial, new Map(entries.map((entry) => [entry.group.name, entry])));
  }
}

function listOf(held: Memberships | undefined): readonly Entry[] {
  if (held instanceof Map) return [...held.values()];
  return held instanceof Entry ? [held] : (held ?? []);
}
