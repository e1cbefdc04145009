import { flattened } from "../kernel/collections/flattened.ts";
import { HashTable } from "../kernel/collections/hash-table.ts";
import { hashNumber } from "../kernel/hash.ts";
import { makePid, type NodeId } from "../kernel/ids.ts";
import type { ByteBudget } from "../kernel/memory/byte-budget.ts";
import { type Gauges, sumOf } from "../kernel/telemetry/gauges.ts";
import { exposeMeta, Value } from "../kernel/values/value.ts";
import type { Group } from "./group.ts";
import type { MemberPut } from "./group-ops.ts";
import type { Member } from "./types.ts";

/** A process with up to this many entries uses an array. Scanning so few is as fast as a Map, which takes 200 bytes empty. */
const MAX_ARRAY_SIZE = 8;

/** Bytes that an entry and its index slot count against `limits.tableBytes`, without metadata. */
export const MEMBER_BYTES = 128;

/** Fields that consecutively joining members usually have in common. Their entries share one such object to save memory. */
interface SharedFields {
  readonly owner: NodeMemberships;
  readonly meta: Value;
  readonly joins: number;
  /** Number of entries that share this object. Their metadata counts against the budget once. */
  refCount: number;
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
    readonly shared: SharedFields,
  ) {}

  get owner(): NodeMemberships {
    return this.shared.owner;
  }

  get meta(): Value {
    return this.shared.meta;
  }

  get joins(): number {
    return this.shared.joins;
  }

  /** The operation that recreates this entry, for snapshots. */
  get operation(): MemberPut {
    const { group, serial, meta, joins } = this;
    return { kind: "memberPut", group: group.name, serial, meta, joins };
  }

  toMember(): Member {
    const pid = makePid(this.owner.id, this.serial);
    const member: Member = { pid, meta: undefined, node: this.owner.id, joins: this.joins };
    return exposeMeta(member, this.meta);
  }
}

/** The entries of one process, in join order. Most processes have one; the process that relays topics may have a million. */
type Memberships = Entry | readonly Entry[] | Map<string, Entry>;

/** The group memberships of all processes of one node. */
export class NodeMemberships {
  readonly #bySerial = new HashTable<number, Memberships>();
  #size = 0;
  #bytes = 0;
  #digest = 0;
  readonly #defaultFields: SharedFields = { owner: this, meta: Value.undefined, joins: 1, refCount: 0 };
  #latestFields = this.#defaultFields;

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
    else this.#store(entry.serial, listOf(held).concat(entry));
    this.#chargeBudget(entry);
    this.#size += 1;
    this.#digest = (this.#digest + hashNumber(entry.sequence)) >>> 0;
  }

  remove(entry: Entry): void {
    const held = this.#bySerial.get(entry.serial);
    // A process's only entry must be stored without a collection, because `refCount` relies on that.
    if (held instanceof Map && held.size > 2) held.delete(entry.group.name);
    else
      this.#store(
        entry.serial,
        listOf(held).filter((other) => other !== entry),
      );
    this.#release(entry);
    this.#size -= 1;
    this.#digest = (this.#digest - hashNumber(entry.sequence)) >>> 0;
  }

  /** Frees the budget of all entries, and returns them. This object must not be used afterwards. */
  release(): Entry[] {
    this.#budget.release(this.#bytes);
    return this.entries();
  }

  /** Replaces a member's entry with its rewritten version, keeping its position in the join order. */
  replace(before: Entry, after: Entry): void {
    this.#chargeBudget(after);
    this.#release(before);
    const held = this.#bySerial.get(after.serial);
    if (held instanceof Map) held.set(after.group.name, after);
    else
      this.#store(
        after.serial,
        listOf(held).map((entry) => (entry === before ? after : entry)),
      );
    this.#digest = (this.#digest - hashNumber(before.sequence) + hashNumber(after.sequence)) >>> 0;
  }

  /** Returns the shared fields for a new entry, reusing the previous object if they are equal. */
  sharedFieldsFor({ meta, joins }: MemberPut): SharedFields {
    if (meta === Value.undefined && joins === 1) return this.#defaultFields;
    const isSame = this.#latestFields.joins === joins && this.#latestFields.meta.hasSameBytes(meta);
    if (!isSame) this.#latestFields = { owner: this, meta, joins, refCount: 0 };
    return this.#latestFields;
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

  readGauges(gauges: Gauges): void {
    const entries = this.#bySerial.values().flatMap(listOf);
    const metaBytes = sumOf(new Set(entries.map(({ shared }) => shared)), ({ meta }) => meta.metaBytes);
    gauges.counts({ memberships: this.#size });
    gauges.holds({ memberships: entries.length, tableBytes: entries.length * MEMBER_BYTES + metaBytes });
  }

  #chargeBudget({ shared }: Entry): void {
    const bytes = MEMBER_BYTES + (shared.refCount === 0 ? shared.meta.metaBytes : 0);
    this.#budget.take(bytes);
    this.#bytes += bytes;
    shared.refCount += 1;
  }

  #release({ shared }: Entry): void {
    shared.refCount -= 1;
    const bytes = MEMBER_BYTES + (shared.refCount === 0 ? shared.meta.metaBytes : 0);
    this.#budget.release(bytes);
    this.#bytes -= bytes;
  }

  #store(serial: number, entries: readonly Entry[]): void {
    const [first] = entries;
    if (first === undefined) this.#bySerial.delete(serial);
    else if (entries.length <= MAX_ARRAY_SIZE)
      this.#bySerial.set(serial, entries.length === 1 ? first : entries);
    else this.#bySerial.set(serial, new Map(entries.map((entry) => [entry.group.name, entry])));
  }
}

function listOf(held: Memberships | undefined): readonly Entry[] {
  if (held instanceof Map) return [...held.values()];
  return held instanceof Entry ? [held] : (held ?? []);
}
