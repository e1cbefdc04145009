import { EMPTY } from "../../kernel/collections/appended.ts";
import { flattened } from "../../kernel/collections/flattened.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import { invariant } from "../../kernel/errors/errors.ts";
import { hashNumber } from "../../kernel/hash.ts";
import { compareText, makePid, type NodeId, type Pid } from "../../kernel/ids.ts";
import type { ByteBudget } from "../../kernel/memory/byte-budget.ts";
import { type Gauges, sumOf } from "../../kernel/telemetry/gauges.ts";
import { packStamp, type Stamp, unpackStamp } from "../../kernel/time/hybrid-logical-clock.ts";
import { exposeMeta, type Value } from "../../kernel/values/value.ts";
import type { Contender, Registration } from "../../resolve/types.ts";
import type { NameEnd, NamePut, RecordedTakeover, Successor, Superseded, Takeover } from "./name-ops.ts";

/** The fields of an operation that its entry keeps. */
type EntryContent = Pick<
  NamePut,
  "name" | "id" | "serial" | "meta" | "stamp" | "claim" | "supersedes" | "was"
> & { readonly takeover?: RecordedTakeover | undefined };

/**
 * One node's entry for one name, as replicated on every node. Its content is immutable: a write replaces the entry. There may be
 * a million entries, so rarely used fields exist only in `EntryWithHistory`.
 */
export class NameEntry {
  // Without `declare`, each field would be written twice, first with undefined.
  declare readonly name: string;
  declare readonly owner: NodeId;
  /** Log sequence number of the operation that last wrote the entry. */
  declare readonly sequence: number;
  /** Serial of the process. 0 marks a tombstone, which is kept for the registrations that it supersedes. */
  declare readonly serial: number;
  declare readonly meta: Value;
  declare readonly claim: number;
  declare readonly high: number;
  // Not `declare`: it is computed in floating point, and V8 would then box the field in every entry.
  readonly low: number;
  /** Index in the list of its process's entries. Maintained by `EntryList`. */
  declare listIndex: number;

  protected constructor(owner: NodeId, sequence: number, content: EntryContent) {
    const { high, low } = packStamp(content.stamp);
    this.name = content.name;
    this.owner = owner;
    this.sequence = sequence;
    this.serial = content.serial;
    this.meta = content.meta;
    this.claim = content.claim;
    this.high = high;
    this.low = low;
    this.listIndex = 0;
  }

  static of(owner: NodeId, sequence: number, content: EntryContent, provisional = false): NameEntry {
    const { id, supersedes, takeover, was } = content;
    const isNew = (id === 0 || id === sequence) && supersedes.length === 0 && was === 0 && !provisional;
    if (isNew && takeover === undefined) return new NameEntry(owner, sequence, content);
    return isNew && takeover === true
      ? new TakenEntry(owner, sequence, content)
      : new EntryWithHistory(owner, sequence, content, provisional);
  }

  /** Log sequence number of the operation that created the registration. With the owner, it identifies the registration for ever. */
  get id(): number {
    return this.sequence;
  }

  get stamp(): Stamp {
    return unpackStamp(this);
  }

  get supersedes(): readonly Superseded[] {
    return EMPTY;
  }

  /** For a tombstone, the serial of the process that held the name. */
  get was(): number {
    return 0;
  }

  get recordedTakeover(): RecordedTakeover | undefined {
    return undefined;
  }

  get takeover(): Takeover | undefined {
    const recorded = this.recordedTakeover;
    return recorded === true ? { stamp: this.stamp, caller: this.owner } : recorded;
  }

  /** True if the previous holder announced this entry and the new owner's own log entry has not arrived yet. */
  get provisional(): boolean {
    return false;
  }

  /** The operation that recreates this entry, for snapshots. It omits the clash verdict, which `OwnVerdicts` keeps. */
  get operation(): NamePut {
    const { name, id, serial, meta, stamp, claim, supersedes, recordedTakeover, was } = this;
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
      takeover: recordedTakeover,
    };
  }
}

/** The usual entry of a `reregister`. A gateway has one for each connection, so it takes no more memory than a plain one. */
class TakenEntry extends NameEntry {
  override get recordedTakeover(): true {
    return true;
  }
}

/** An entry that was rewritten, supersedes others, is provisional, or is a tombstone. */
class EntryWithHistory extends NameEntry {
  readonly #id: number;
  readonly #supersedes: readonly Superseded[];
  readonly #was: number;
  readonly #takeover: RecordedTakeover | undefined;
  readonly #provisional: boolean;

  constructor(owner: NodeId, sequence: number, content: EntryContent, provisional: boolean) {
    super(owner, sequence, content);
    this.#id = content.id === 0 ? sequence : content.id;
    this.#supersedes = content.supersedes.length === 0 ? EMPTY : content.supersedes;
    this.#was = content.was;
    this.#takeover = content.takeover;
    this.#provisional = provisional;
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

  override get recordedTakeover(): RecordedTakeover | undefined {
    return this.#takeover;
  }

  override get provisional(): boolean {
    return this.#provisional;
  }
}

/** Estimated memory of an entry and its index slots, without name and metadata. */
const ENTRY_BYTES = 176;

/** Returns the bytes that an entry counts against `limits.tableBytes`. */
export function memoryOfName(name: string, meta: Value): number {
  return ENTRY_BYTES + 2 * name.length + meta.metaBytes;
}

/** Identifies a registration. */
export interface EntryRef {
  readonly owner: NodeId;
  readonly id: number;
}

export function sameRegistration(left: EntryRef, right: EntryRef): boolean {
  return left.id === right.id && left.owner === right.owner;
}

/** True if the entry lists all the losers of a clash, so it has committed that verdict. */
export function supersedesAll({ supersedes }: NameEntry, losers: readonly EntryRef[]): boolean {
  return losers.every((loser) => supersedes.some((ref) => sameRegistration(ref, loser)));
}

export function pidOf(entry: NameEntry): Pid {
  return makePid(entry.owner, entry.serial);
}

/** Comparator that sorts entries oldest first, in the same order on every node. */
export function byAge(left: NameEntry, right: NameEntry): number {
  return compareText(left.stamp, right.stamp) || compareText(left.owner, right.owner) || left.id - right.id;
}

export function toRegistration(entry: NameEntry, pid = pidOf(entry)): Registration {
  const { meta, name, owner, sequence } = entry;
  // The short parts are joined first, as in `makePid`.
  const suffix = `:${sequence}`;
  return exposeMeta({ name, pid, meta: undefined, node: owner, revision: owner + suffix }, meta);
}

export function toContender(entry: NameEntry): Contender {
  return exposeMeta({ ...toRegistration(entry), registeredAt: entry.stamp }, entry.meta);
}

export function toSuccessor(entry: NameEntry): Successor {
  const { owner, id, sequence, serial, meta, stamp, supersedes, recordedTakeover } = entry;
  return { owner, id, sequence, serial, meta, stamp, supersedes, takeover: recordedTakeover };
}

/** A name's holder changed on this node. */
export interface HolderChange {
  readonly name: string;
  readonly before: NameEntry | undefined;
  readonly after: NameEntry | undefined;
  /** Why `before` lost the name, if it did. */
  readonly end: NameEnd;
}

/** All name entries of one node, by process serial; tombstones are under 0. A process's only entry is stored without a list. */
export class EntriesByProcess {
  readonly #bySerial = new HashTable<number, NameEntry | EntryList>();
  readonly #budget: ByteBudget;
  #bytes = 0;
  size = 0;
  /** Order-independent checksum of the entries' sequence numbers. Equal on nodes that have the same entries. */
  digest = 0;

  constructor(budget: ByteBudget) {
    this.#budget = budget;
  }

  of(serial: number): readonly NameEntry[] {
    const entries = this.#bySerial.get(serial);
    if (entries === undefined) return [];
    return entries instanceof EntryList ? entries.list() : [entries];
  }

  all(): readonly NameEntry[] {
    return flattened(this.#bySerial.values(), this.size, (entries) =>
      entries instanceof EntryList ? entries.list() : [entries],
    );
  }

  add(entry: NameEntry): void {
    const entries = this.#bySerial.get(entry.serial);
    if (entries === undefined) this.#bySerial.set(entry.serial, entry);
    else if (entries instanceof EntryList) entries.add(entry);
    else this.#bySerial.set(entry.serial, new EntryList([entries, entry]));
    const bytes = memoryOfName(entry.name, entry.meta);
    this.#budget.take(bytes);
    this.#bytes += bytes;
    this.size += 1;
    this.digest = (this.digest + hashNumber(entry.sequence)) >>> 0;
  }

  remove(entry: NameEntry): void {
    const entries = this.#bySerial.get(entry.serial);
    if (entries === entry) this.#bySerial.delete(entry.serial);
    if (entries instanceof EntryList && entries.remove(entry) === 1)
      for (const only of entries.list()) this.#bySerial.set(entry.serial, only);
    const bytes = memoryOfName(entry.name, entry.meta);
    this.#budget.release(bytes);
    this.#bytes -= bytes;
    this.size -= 1;
    this.digest = (this.digest - hashNumber(entry.sequence)) >>> 0;
  }

  /** Frees the budget of all entries, and returns them. This object must not be used afterwards. */
  release(): readonly NameEntry[] {
    this.#budget.release(this.#bytes);
    return this.all();
  }

  readGauges(gauges: Gauges): void {
    const entries = this.#bySerial
      .values()
      .flatMap((held) => (held instanceof EntryList ? held.list() : held));
    gauges.counts({ nameEntries: this.size });
    gauges.holds({
      nameEntries: entries.length,
      tableBytes: sumOf(entries, ({ meta, name }) => memoryOfName(name, meta)),
    });
  }
}

/** The entries of one process, oldest first. Not a `Set`, because a large one blocks the event loop each time it grows. */
class EntryList {
  /** Removed entries leave gaps. The array is compacted when more than half of it is gaps. */
  #entries: (NameEntry | undefined)[] = [];
  #gaps = 0;

  constructor(entries: NameEntry[]) {
    this.#compact(entries);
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
    entry.listIndex = this.#entries.push(entry) - 1;
  }

  /** @returns the number of remaining entries */
  remove(entry: NameEntry): number {
    invariant(this.#entries[entry.listIndex] === entry, "an entry is removed from its own process, once");
    this.#entries[entry.listIndex] = undefined;
    this.#gaps += 1;
    if (2 * this.#gaps > this.#entries.length) this.#compact(this.list());
    return this.#entries.length - this.#gaps;
  }

  #compact(entries: NameEntry[]): void {
    entries.forEach((entry, index) => {
      entry.listIndex = index;
    });
    this.#entries = entries;
    this.#gaps = 0;
  }
}
