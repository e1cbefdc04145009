import type { ByteBudget } from "../kernel/byte-budget.ts";
import { invariant } from "../kernel/errors.ts";
import { flattened } from "../kernel/flattened.ts";
import { hashNumber } from "../kernel/hash.ts";
import { HashTable } from "../kernel/hash-table.ts";
import { packStamp, type Stamp, unpackStamp } from "../kernel/hlc.ts";
import { compareText, makePid, type NodeId, type Pid } from "../kernel/ids.ts";
import { memoryOfMeta } from "../kernel/memory-estimate.ts";
import { ownCopy } from "../kernel/text.ts";
import { showMeta, type Value } from "../kernel/value.ts";
import type { Contender, Registration } from "../resolve/types.ts";
import type { NameEnd, NamePut, Successor, Superseded } from "./name-ops.ts";

/** What an entry says. */
interface EntryContent extends Successor {
  readonly name: string;
  readonly claim: number;
  readonly was: number;
  readonly provisional: boolean;
}

const NOTHING: readonly Superseded[] = [];

/**
 * One node's entry for one name, as every node holds it. What it says never changes: a write puts another in its place.
 * There may be a million of them, so this has no room for what only an `EntryWithHistory` needs.
 */
export class NameEntry {
  readonly name: string;
  readonly owner: NodeId;
  /** The number of the operation that last wrote it. */
  readonly sequence: number;
  /** 0: over; kept for what it supersedes. */
  readonly serial: number;
  readonly meta: Value;
  readonly claim: number;
  readonly high: number;
  readonly low: number;
  /** Where it stands among the entries of its process. That belongs to `Several`. */
  place = 0;

  protected constructor(content: EntryContent) {
    const { high, low } = packStamp(content.stamp);
    this.name = content.name;
    this.owner = content.owner;
    this.sequence = content.sequence;
    this.serial = content.serial;
    this.meta = content.meta;
    this.claim = content.claim;
    this.high = high;
    this.low = low;
  }

  static of(content: EntryContent): NameEntry {
    const { id, sequence, supersedes, was, provisional } = content;
    const isOrdinary = id === sequence && supersedes.length === 0 && was === 0 && !provisional;
    return isOrdinary ? new NameEntry(content) : new EntryWithHistory(content);
  }

  /** With the owner, names the registration for ever: the number of the operation that began it. */
  get id(): number {
    return this.sequence;
  }

  get stamp(): Stamp {
    return unpackStamp(this);
  }

  get supersedes(): readonly Superseded[] {
    return NOTHING;
  }

  /** Of what is over: the process that had it. */
  get was(): number {
    return 0;
  }

  /** Told by the former owner, ahead of the new owner's own word. */
  get provisional(): boolean {
    return false;
  }

  /** As its owner would write it again: what a snapshot is made of. `OwnVerdicts` has what was news then. */
  get operation(): NamePut {
    const { name, id, serial, meta, stamp, claim, supersedes, was } = this;
    return {
      kind: "namePut",
      name,
      id,
      serial,
      meta,
      stamp,
      claim,
      supersedes,
      reason: undefined,
      settled: undefined,
      successor: undefined,
      ended: undefined,
      was,
    };
  }
}

/** One that was written again, takes the place of others, or is over. */
class EntryWithHistory extends NameEntry {
  readonly #id: number;
  readonly #supersedes: readonly Superseded[];
  readonly #was: number;
  readonly #provisional: boolean;

  constructor(content: EntryContent) {
    super(content);
    this.#id = content.id;
    this.#supersedes = content.supersedes.length === 0 ? NOTHING : content.supersedes;
    this.#was = content.was;
    this.#provisional = content.provisional;
  }

  override get id(): number {
    return this.#id;
  }

  override get supersedes(): readonly Superseded[] {
    return this.#supersedes;
  }

  override get was(): number {
    return this.#was;
  }

  override get provisional(): boolean {
    return this.#provisional;
  }
}

export function entryFrom(owner: NodeId, sequence: number, put: NamePut): NameEntry {
  const { serial, meta, stamp, claim, supersedes, was } = put;
  const name = ownCopy(put.name);
  const id = put.id === 0 ? sequence : put.id;
  const provisional = false;
  return NameEntry.of({
    name,
    owner,
    id,
    sequence,
    serial,
    meta,
    stamp,
    claim,
    supersedes,
    was,
    provisional,
  });
}

/** An entry with its rows in the tables. */
const ENTRY_BYTES = 176;

/** What an entry counts against `limits.tableBytes`. */
export function memoryOfName(name: string, meta: Value): number {
  return ENTRY_BYTES + 2 * name.length + memoryOfMeta(meta);
}

/** A registration without its content. */
export interface EntryRef {
  readonly owner: NodeId;
  readonly id: number;
}

export function sameRegistration(left: EntryRef, right: EntryRef): boolean {
  return left.id === right.id && left.owner === right.owner;
}

export function pidOf(entry: NameEntry): Pid {
  return makePid(entry.owner, entry.serial);
}

/** Oldest first; the same on every node. */
export function byAge(left: NameEntry, right: NameEntry): number {
  return compareText(left.stamp, right.stamp) || compareText(left.owner, right.owner) || left.id - right.id;
}

function revisionOf(entry: NameEntry): string {
  return `${entry.owner}:${entry.sequence}`;
}

export function toRegistration(entry: NameEntry): Registration {
  return showMeta(
    {
      name: entry.name,
      pid: pidOf(entry),
      meta: undefined,
      node: entry.owner,
      revision: revisionOf(entry),
    },
    entry.meta,
  );
}

export function toContender(entry: NameEntry): Contender {
  return showMeta({ ...toRegistration(entry), registeredAt: entry.stamp }, entry.meta);
}

export function toSuccessor(entry: NameEntry): Successor {
  const { owner, id, sequence, serial, meta, stamp, supersedes } = entry;
  return { owner, id, sequence, serial, meta, stamp, supersedes };
}

/** A name's holder changed on this node. */
export interface HolderChange {
  readonly name: string;
  readonly before: NameEntry | undefined;
  readonly after: NameEntry | undefined;
  /** Why `before` is gone, where it is. */
  readonly end: NameEnd;
}

/** All entries of one owner, by process; under 0, those that are over. Most processes have one, which needs no list. */
export class OwnEntries {
  readonly #bySerial = new HashTable<number, NameEntry | Several>();
  readonly #budget: ByteBudget;
  size = 0;
  /** The same on two nodes that know the same: which operation last wrote each entry. */
  digest = 0;

  constructor(budget: ByteBudget) {
    this.#budget = budget;
  }

  of(serial: number): readonly NameEntry[] {
    const entries = this.#bySerial.get(serial);
    if (entries === undefined) return [];
    return entries instanceof Several ? entries.list() : [entries];
  }

  all(): readonly NameEntry[] {
    return flattened(this.#bySerial.values(), this.size, (entries) =>
      entries instanceof Several ? entries.list() : [entries],
    );
  }

  add(entry: NameEntry): void {
    const entries = this.#bySerial.get(entry.serial);
    if (entries === undefined) this.#bySerial.set(entry.serial, entry);
    else if (entries instanceof Several) entries.add(entry);
    else this.#bySerial.set(entry.serial, new Several([entries, entry]));
    this.#budget.take(memoryOfName(entry.name, entry.meta));
    this.size += 1;
    this.digest = (this.digest + hashNumber(entry.sequence)) >>> 0;
  }

  remove(entry: NameEntry): void {
    const entries = this.#bySerial.get(entry.serial);
    if (entries === entry) this.#bySerial.delete(entry.serial);
    if (entries instanceof Several && entries.remove(entry) === 1)
      for (const only of entries.list()) this.#bySerial.set(entry.serial, only);
    this.#budget.release(memoryOfName(entry.name, entry.meta));
    this.size -= 1;
    this.digest = (this.digest - hashNumber(entry.sequence)) >>> 0;
  }
}

/** The entries of one process, oldest first. Not a `Set`, which holds the event loop up each time that a large one grows. */
class Several {
  /** With gaps where entries were removed. These are closed when they are more than half. */
  #entries: (NameEntry | undefined)[] = [];
  #gaps = 0;

  constructor(entries: NameEntry[]) {
    this.#keep(entries);
  }

  list(): NameEntry[] {
    const list = new Array<NameEntry>(this.#entries.length - this.#gaps);
    for (let from = 0, to = 0; to < list.length; from += 1) {
      const entry = this.#entries[from];
      if (entry === undefined) continue;
      list[to] = entry;
      to += 1;
    }
    return list;
  }

  add(entry: NameEntry): void {
    entry.place = this.#entries.push(entry) - 1;
  }

  /** @returns how many are left */
  remove(entry: NameEntry): number {
    invariant(this.#entries[entry.place] === entry, "an entry is removed from its own process, once");
    this.#entries[entry.place] = undefined;
    this.#gaps += 1;
    if (2 * this.#gaps > this.#entries.length) this.#keep(this.list());
    return this.#entries.length - this.#gaps;
  }

  #keep(entries: NameEntry[]): void {
    entries.forEach((entry, place) => {
      entry.place = place;
    });
    this.#entries = entries;
    this.#gaps = 0;
  }
}
