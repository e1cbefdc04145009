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

/** Up to this many entries of a process stand in a plain array: a scan of so few is as fast as a Map, and a Map takes 200 bytes empty. */
const FEW = 8;

/** What an entry with its row in the table counts against `limits.tableBytes`, without metadata. */
export const MEMBER_BYTES = 128;

/** What members that join one after another mostly have in common. They share one of these. */
export interface Terms {
  readonly owner: Owner;
  readonly meta: Value;
  readonly joins: number;
  /** Entries in the table that have these terms. Their metadata is counted once. */
  entries: number;
}

/**
 * One process in one group. There may be a million of these, so an entry holds the numbers that a pid is made of, not the
 * pid, and the list of a large group's members runs through the entries themselves. What it says never changes: a write puts
 * another in its place, so a snapshot may hold on to it.
 */
export class Entry {
  /** Its neighbours among the members of the same group and node. They belong to `Group`. */
  previous: Entry | undefined = undefined;
  next: Entry | undefined = undefined;

  constructor(
    readonly group: Group,
    readonly serial: number,
    /** The number of the owner's operation that last wrote it. */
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

  /** As its owner would write it again: what a snapshot is made of. */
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

/** The entries of one process, in the order of joining. Most have one, and one that stands for subscribers may have a million. */
type Memberships = Entry | readonly Entry[] | Map<string, Entry>;

/** All that is known of one node's members. */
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
   * A sum over the entries' numbers, so it does not depend on their order. A number stands for one operation of this owner
   * and so for all that the entry says: equal digests are equal tables, but for a chance of one in 2^32.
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
    // A last entry stands alone, which `entries` counts on.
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

  /** The same member, written again. In place: it keeps its place in the order. */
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

  /** For an entry that is about to be made. */
  termsOf({ meta, joins }: MemberPut): Terms {
    if (meta === Value.undefined && joins === 1) return this.#plain;
    const isSame = this.#latest.joins === joins && Buffer.compare(this.#latest.meta.bytes, meta.bytes) === 0;
    if (!isSame) this.#latest = { owner: this, meta, joins, entries: 0 };
    return this.#latest;
  }

  /** The newest first. */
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
