import { EMPTY } from "../../kernel/collections/appended.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import { PrefixIndex } from "../../kernel/collections/prefix-index.ts";
import { type NodeId, nodeOfPid, type Pid, serialOfPid } from "../../kernel/ids.ts";
import type { ByteBudget } from "../../kernel/memory/byte-budget.ts";
import { type Gauges, sumOf } from "../../kernel/telemetry/gauges.ts";
import type { SequencedOp } from "../../replication/messages.ts";
import type { Registration } from "../../resolve/types.ts";
import { EndedRegistrations, RecentEnds } from "./causality.ts";
import { LookupCache } from "./lookup-cache.ts";
import {
  byAge,
  EntriesByProcess,
  type EntryRef,
  type HolderChange,
  NameEntry,
  pidOf,
  sameRegistration,
  toRegistration,
} from "./name-entry.ts";
import {
  isTombstone,
  type NameDrop,
  type NameEnd,
  type NameOperation,
  type NamePut,
  type Successor,
  type Superseded,
  type SupersededHow,
  TOMBSTONE_SERIAL,
} from "./name-ops.ts";

/** How many registrations `listInSteps` builds at once. This bounds how long a step blocks the event loop. */
const NAMES_PER_STEP = 10_000;

/** Callbacks that the table calls synchronously while it applies an operation. */
export interface NameTablePort {
  /** The name has a different holder, or the holder's entry was rewritten. */
  holderChanged(change: HolderChange): void;
  /** Any of the name's entries changed. `isAlone` is true if its only entry is a new holder, or has been purged. */
  nameTouched(name: string, isAlone: boolean): void;
  /** Returns how far the log of `owner` is applied, or Infinity if this node does not replicate that log. */
  positionOf(owner: NodeId): number;
}

/** The entries written by one node. */
interface OwnerTable {
  readonly owner: NodeId;
  readonly entries: EntriesByProcess;
  heldCount: number;
}

const RELEASED: NameEnd = { kind: "released" };

/**
 * This node's replica of one scope's names: the entries that each node wrote for its own processes, and the resulting holders.
 * The holder is the oldest live registration that no other entry supersedes. That depends only on the set of entries, so nodes
 * with the same entries agree, whatever order they arrived in. Clocks order only concurrent registrations.
 */
export class NameTable {
  readonly budget: ByteBudget;
  readonly #port: NameTablePort;
  readonly #byName = new HashTable<string, NameEntry | readonly NameEntry[]>();
  readonly #prefixes = new PrefixIndex(this.#byName);
  readonly #owners = new Map<NodeId, OwnerTable>();
  /** New holders announced by the previous holder before their own node's entry arrived, by owner and name. */
  readonly #provisional = new Map<NodeId, Map<string, NameEntry>>();
  readonly #ended = new EndedRegistrations();
  readonly #recentEnds = new RecentEnds();
  /** Created on first use, since some nodes never look up a name. */
  #lookups: LookupCache | undefined;
  #heldCount = 0;

  constructor(port: NameTablePort, budget: ByteBudget) {
    this.budget = budget;
    this.#port = port;
  }

  holder(name: string): NameEntry | undefined {
    const present = this.#byName.get(name);
    return present === undefined ? undefined : this.#holderAmong(present);
  }

  #holderAmong(present: NameEntry | readonly NameEntry[]): NameEntry | undefined {
    if (!isMany(present)) return this.#isLive(present) ? present : undefined;
    let oldest: NameEntry | undefined;
    for (const entry of present)
      if (this.#isVisible(entry, present) && (oldest === undefined || byAge(entry, oldest) < 0))
        oldest = entry;
    return oldest;
  }

  /** True if more than one registration of the name is visible. */
  isContested(name: string): boolean {
    const present = this.#byName.get(name);
    if (present === undefined || !isMany(present)) return false;
    let count = 0;
    for (const entry of present) if (this.#isVisible(entry, present)) count += 1;
    return count > 1;
  }

  whereis(name: string): Registration | undefined {
    const known = this.#lookups?.get(name);
    if (known !== undefined) return known;
    const holder = this.holder(name);
    if (holder === undefined) return undefined;
    const found = toRegistration(holder);
    this.#lookups ??= new LookupCache();
    this.#lookups.add(found);
    return found;
  }

  /** Returns the live registrations that nothing supersedes, oldest first. More than one means a clash, or reordered frames. */
  visible(name: string): readonly NameEntry[] {
    const present = this.#byName.get(name);
    if (present === undefined) return EMPTY;
    if (!isMany(present)) return this.#isLive(present) ? [present] : [];
    return present.filter((entry) => this.#isVisible(entry, present)).sort(byAge);
  }

  /** Returns all entries of the name, including tombstones but not provisional entries. */
  entriesForName(name: string): readonly NameEntry[] {
    const present = this.#byName.get(name);
    if (present === undefined) return EMPTY;
    return (isMany(present) ? present : [present]).filter((entry) => !entry.provisional);
  }

  /** Returns the entry that supersedes this registration and how, or undefined if there is none. */
  superseder(
    ref: EntryRef,
    name: string,
  ): { readonly entry: NameEntry; readonly how: SupersededHow } | undefined {
    const present = this.#byName.get(name);
    if (present === undefined || !isMany(present)) return undefined;
    for (const entry of present) {
      const how = supersededBy(entry, ref);
      if (how !== undefined) return { entry, how };
    }
    return undefined;
  }

  /**
   * Returns all registrations that the name's entries supersede. A new registration must supersede them too:
   *
   * 1. n1 holds a name as r; n2 takes it over as x, which supersedes r. 2. n3 takes it over as y, which supersedes x; or n2
   * releases it, and n3 registers it as y. 3. n1 applies y before x. If y did not also supersede r, n1 would see two holders and
   * resolve a clash that never happened.
   */
  supersededFor(name: string): readonly Superseded[] {
    const present = this.#byName.get(name);
    if (present === undefined) return EMPTY;
    return isMany(present) ? present.flatMap((entry) => entry.supersedes) : present.supersedes;
  }

  /** Returns the entry that `owner` itself wrote for the name. It may be a tombstone. */
  entryOf(owner: NodeId, name: string): NameEntry | undefined {
    const present = this.#byName.get(name);
    if (present === undefined) return undefined;
    if (!isMany(present)) return present.owner === owner && !present.provisional ? present : undefined;
    for (const entry of present) if (entry.owner === owner && !entry.provisional) return entry;
    return undefined;
  }

  /** Returns the registrations of the name that their own nodes recently ended. */
  recentEndsFor(name: string): readonly EntryRef[] {
    return this.#recentEnds.of(name);
  }

  /**
   * True if this node has not applied the registration's end: it is live here, or may still appear in its owner's log. A
   * tombstone counts as an end:
   *
   * 1. n1 holds a name as r, and loses its bus connection. 2. n2 takes it over as x; n3 takes it over from n2. 3. n1 reconnects
   * and wins a clash with n3 before it applies x, so it supersedes x too. 4. n1 reads that x supersedes r, and yields. If each
   * tombstone waited for the other to be removed, both would stay for ever.
   */
  mayBeLive(ref: EntryRef, name: string): boolean {
    return this.#port.positionOf(ref.owner) < ref.id || liveId(this.entryOf(ref.owner, name)) === ref.id;
  }

  /** Builds each registration when it is read. Entries are immutable, so later changes do not affect the result. */
  list(prefix = ""): IterableIterator<Registration> {
    // Without `return`, the iterator can continue after a `break`, like that of an array or a Map.
    return Object.defineProperty(registrationsOf(this.#holders(prefix)), "return", { value: undefined });
  }

  /** Like `list`, but builds a long list in steps. The table may change between them: the result is that of the last step. */
  *listInSteps(prefix: string): Generator<void, Registration[]> {
    const holders = this.#holders(prefix);
    if (holders.length <= NAMES_PER_STEP) return holders.map((holder) => toRegistration(holder));
    const built = new Map<NameEntry, Registration>();
    for (const holder of holders) {
      if (built.size % NAMES_PER_STEP === 0) yield;
      built.set(holder, toRegistration(holder));
    }
    yield;
    return this.#holders(prefix).map((holder) => built.get(holder) ?? toRegistration(holder));
  }

  #holders(prefix: string): NameEntry[] {
    const holders: NameEntry[] = [];
    for (const present of this.#candidates(prefix)) {
      const holder = this.#holderAmong(present);
      if (holder !== undefined && (prefix === "" || holder.name.startsWith(prefix))) holders.push(holder);
    }
    return holders;
  }

  count(node?: NodeId, prefix = ""): number {
    if (prefix === "") return node === undefined ? this.#heldCount : (this.#owners.get(node)?.heldCount ?? 0);
    let count = 0;
    for (const present of this.#candidates(prefix)) {
      const holder = this.#holderAmong(present);
      if (holder?.name.startsWith(prefix) && (node === undefined || holder.owner === node)) count += 1;
    }
    return count;
  }

  /** Returns the number of entries of `owner`, including tombstones. This is what `limits.namesPerNode` limits. */
  sizeOf(owner: NodeId): number {
    return this.#owners.get(owner)?.entries.size ?? 0;
  }

  /** Number of registrations known to have ended although their owners' logs are not applied that far. */
  get endedAhead(): number {
    return this.#ended.size;
  }

  namesOf(pid: Pid): readonly string[] {
    const owner = nodeOfPid(pid);
    const serial = serialOfPid(pid);
    const names = new Set(this.entriesOfSerial(owner, serial).map(({ name }) => name));
    for (const announced of this.#provisional.get(owner)?.values() ?? []) names.add(announced.name);
    return [...names].filter((name) => {
      const holder = this.holder(name);
      return holder !== undefined && holder.owner === owner && holder.serial === serial;
    });
  }

  /** Returns all entries of one process of `owner`, visible or not. */
  entriesOfSerial(owner: NodeId, serial: number): readonly NameEntry[] {
    return serial === TOMBSTONE_SERIAL ? [] : (this.#owners.get(owner)?.entries.of(serial) ?? []);
  }

  entriesOf(owner: NodeId): readonly NameEntry[] {
    return this.#owners.get(owner)?.entries.all() ?? [];
  }

  digestOf(owner: NodeId): number {
    return this.#owners.get(owner)?.entries.digest ?? 0;
  }

  apply(owner: NodeId, sequence: number, operation: NameOperation): void {
    const table = this.#table(owner);
    switch (operation.kind) {
      case "namePut":
        this.#put(table, NameEntry.of(owner, sequence, operation), operation);
        break;
      case "nameDrop":
        this.#drop(table, operation.name, operation.reason, operation);
        break;
      case "exit": {
        const end: NameEnd = { kind: "ended", reason: operation.reason };
        for (const entry of this.entriesOfSerial(owner, operation.serial)) this.#drop(table, entry.name, end);
        break;
      }
    }
    this.#forgetProvisional(owner, sequence);
  }

  /** Replaces all entries of `owner` with a snapshot. Only the differences are reported. */
  reset(owner: NodeId, upTo: number, entries: readonly SequencedOp<NamePut>[]): void {
    this.applySnapshotPart(owner, entries);
    const table = this.#table(owner);
    const kept = new Set(entries.map(({ operation }) => operation.name));
    for (const { name } of table.entries.all()) {
      if (!kept.has(name)) this.#drop(table, name, RELEASED);
    }
    this.finishSnapshot(owner, upTo);
  }

  /** Applies one part of a snapshot. */
  applySnapshotPart(owner: NodeId, entries: readonly SequencedOp<NamePut>[]): void {
    const table = this.#table(owner);
    for (const { sequence, operation } of entries) {
      if (this.entryOf(owner, operation.name)?.sequence === sequence) continue;
      this.#put(table, NameEntry.of(owner, sequence, operation), operation);
    }
  }

  /** Finishes a snapshot after its last part. */
  finishSnapshot(owner: NodeId, upTo: number): void {
    // Remove provisional entries first. One of them may be marked as ended, and must not become live again.
    this.#forgetProvisional(owner, upTo);
    this.#ended.snapshotApplied(owner, upTo, (name) => liveId(this.entryOf(owner, name)));
  }

  /** Removes all entries of a node that is down, including provisional ones. Returns how many it had written. */
  purge(owner: NodeId, end: NameEnd): number {
    this.#forgetProvisional(owner, Number.POSITIVE_INFINITY, end);
    const entries = this.#owners.get(owner)?.entries.release() ?? [];
    for (const entry of entries) {
      const before = this.holder(entry.name);
      this.#removeFromIndex(entry);
      this.#reportChange(entry.name, before, end, !this.#byName.has(entry.name));
    }
    // Clear the end marks last. Otherwise an ended entry would revive, and watchers would see the end of a holder they never saw.
    this.#ended.forget(owner);
    this.#owners.delete(owner);
    return entries.length;
  }

  readGauges(gauges: Gauges): void {
    const held = sumOf(this.#byName.keys(), (name) => (this.holder(name) === undefined ? 0 : 1));
    gauges.counts({
      names: this.#heldCount,
      namesOfNodes: sumOf(this.#owners.values(), (table) => table.heldCount),
    });
    gauges.holds({ names: held, namesOfNodes: held });
    for (const { entries } of this.#owners.values()) entries.readGauges(gauges);
  }

  /** Returns the entries of the names with the prefix, and perhaps of other names. */
  #candidates(prefix: string): readonly (NameEntry | readonly NameEntry[])[] {
    return (
      this.#prefixes.find(prefix)?.map((name) => this.#byName.get(name) ?? EMPTY) ?? this.#byName.values()
    );
  }

  #table(owner: NodeId): OwnerTable {
    return getOrCreate(this.#owners, owner, this.#newTable);
  }

  readonly #newTable = (owner: NodeId): OwnerTable => ({
    owner,
    entries: new EntriesByProcess(this.budget),
    heldCount: 0,
  });

  #put(table: OwnerTable, entry: NameEntry, { reason, successor, ended }: NamePut): void {
    const isPlain = ended === undefined && successor === undefined && this.#isLive(entry);
    if (isPlain && !this.#byName.has(entry.name)) {
      this.#putFirst(table, entry);
      return;
    }
    const before = this.holder(entry.name);
    const former = this.entryOf(entry.owner, entry.name);
    if (isTombstone(entry)) this.#recentEnds.note(entry.name, entry);
    else if (former !== undefined && former.id !== entry.id) this.#recentEnds.note(entry.name, former);
    table.entries.add(entry);
    if (former !== undefined) table.entries.remove(former);
    this.#replaceProvisional(entry);
    this.#addToIndex(entry, former);
    this.#clearEndMarks(entry);
    if (successor !== undefined) this.#addProvisional(entry.name, successor);
    if (ended !== undefined) this.#noteEnded(entry.name, ended, before);
    this.#reportChange(entry.name, before, reason ?? RELEASED);
  }

  /** Fast path for the usual registration: the name has no entries yet. */
  #putFirst(table: OwnerTable, entry: NameEntry): void {
    const { name } = entry;
    table.entries.add(entry);
    this.#byName.set(name, entry);
    this.#prefixes.changed(name);
    this.#clearEndMarks(entry);
    this.#heldCount += 1;
    table.heldCount += 1;
    this.#port.holderChanged({ name, before: undefined, after: entry, end: RELEASED });
    this.#port.nameTouched(name, true);
  }

  /** Clears the end marks that this entry makes redundant: the owner's earlier registrations, and its own if it is a tombstone. */
  #clearEndMarks({ owner, name, id, serial }: NameEntry): void {
    if (!this.#ended.isEmpty) this.#ended.endApplied(owner, name, serial === TOMBSTONE_SERIAL ? id : id - 1);
  }

  /** Swaps a provisional entry for the owner's real one in a single change, so that readers never see both or neither. */
  #replaceProvisional(entry: NameEntry): void {
    const announced = this.#provisional.get(entry.owner);
    const provisional = announced?.get(entry.name);
    if (announced === undefined || provisional === undefined || provisional.id > entry.sequence) return;
    announced.delete(entry.name);
    this.#removeFromIndex(provisional);
  }

  /** Removes an entry that its owner ended, and records it as recently ended. */
  #drop(
    table: OwnerTable,
    name: string,
    end: NameEnd,
    details?: Pick<NameDrop, "successor" | "ended">,
  ): void {
    const before = this.holder(name);
    const former = this.entryOf(table.owner, name);
    if (former !== undefined) {
      table.entries.remove(former);
      this.#removeFromIndex(former);
      if (!this.#ended.isEmpty) this.#ended.endApplied(former.owner, name, former.id);
    }
    if (details?.successor !== undefined) this.#addProvisional(name, details.successor);
    if (details?.ended !== undefined) this.#noteEnded(name, details.ended, before);
    this.#reportChange(name, before, end);
    if (former !== undefined) this.#recentEnds.note(name, former);
  }

  /** Adds a provisional entry for the successor, unless its owner's log is already applied that far. */
  #addProvisional(name: string, successor: Successor): void {
    if (this.#port.positionOf(successor.owner) >= successor.id) return;
    const expected = getOrCreate(this.#provisional, successor.owner, () => new Map());
    const former = expected.get(name);
    // A lagging log has announced an older successor.
    if (former !== undefined && former.sequence > successor.sequence) return;
    const { owner, sequence } = successor;
    const entry = NameEntry.of(owner, sequence, { name, ...successor, claim: 0, was: 0 }, true);
    expected.set(name, entry);
    this.#addToIndex(entry, former);
  }

  #forgetProvisional(owner: NodeId, upTo: number, end: NameEnd = RELEASED): void {
    const expected = this.#provisional.get(owner);
    if (expected === undefined) return;
    for (const entry of [...expected.values()]) {
      if (entry.id > upTo) continue;
      const before = this.holder(entry.name);
      expected.delete(entry.name);
      this.#removeFromIndex(entry);
      this.#reportChange(entry.name, before, end);
    }
    if (expected.size === 0) this.#provisional.delete(owner);
  }

  #isVisible(entry: NameEntry, present: readonly NameEntry[]): boolean {
    for (const other of present) if (supersededBy(other, entry) !== undefined) return false;
    return this.#isLive(entry);
  }

  #isLive(entry: NameEntry): boolean {
    return !isTombstone(entry) && !this.#ended.has(entry);
  }

  /**
   * Marks as ended the registrations that could become visible again or have yet to arrive. The current holder stays visible
   * until its owner reports why it ended.
   */
  #noteEnded(name: string, ended: readonly EntryRef[], visible: NameEntry | undefined): void {
    for (const ref of ended) {
      const shows = visible !== undefined && !visible.provisional && sameRegistration(visible, ref);
      if (!shows && this.mayBeLive(ref, name)) this.#ended.note(name, ref);
    }
  }

  #addToIndex(entry: NameEntry, former: NameEntry | undefined): void {
    const present = this.#byName.get(entry.name);
    if (present === undefined || present === former) this.#byName.set(entry.name, entry);
    else if (!isMany(present)) this.#byName.set(entry.name, [present, entry]);
    else this.#byName.set(entry.name, [...present.filter((other) => other !== former), entry]);
    if (present === undefined) this.#prefixes.changed(entry.name);
  }

  #removeFromIndex(entry: NameEntry): void {
    const present = this.#byName.get(entry.name);
    if (present === entry) {
      this.#byName.delete(entry.name);
      this.#prefixes.changed(entry.name);
    } else if (present !== undefined && isMany(present)) {
      const index = present.indexOf(entry);
      if (index >= 0)
        this.#byName.set(
          entry.name,
          present.length === 2 ? (present[1 - index] as NameEntry) : present.toSpliced(index, 1),
        );
    }
  }

  #reportChange(name: string, before: NameEntry | undefined, end: NameEnd, isAlone = false): void {
    this.#lookups?.invalidate(name);
    const after = this.holder(name);
    if (before !== after) {
      this.#countHeld(before, -1);
      this.#countHeld(after, 1);
      const changed =
        before === undefined ||
        after === undefined ||
        before.sequence !== after.sequence ||
        before.owner !== after.owner;
      if (changed)
        this.#port.holderChanged({ name, before, after, end: this.#endReason(before, after, end) });
    }
    this.#port.nameTouched(name, isAlone);
  }

  /** Returns why the previous holder lost the name. If it was superseded rather than dropped, the reason names its successor. */
  #endReason(before: NameEntry | undefined, after: NameEntry | undefined, end: NameEnd): NameEnd {
    if (before === undefined) return end;
    if (after === undefined || sameRegistration(before, after)) return this.#clashReasonOr(before, end);
    const how = supersededBy(after, before);
    // It may also still be live: an older contender has appeared, and is shown until the clash is settled.
    const isContender = how === undefined && this.visible(before.name).includes(before);
    if (how === "clashExit" || how === "clashNotify" || isContender) {
      return { kind: "ended", reason: { kind: "nameClash", name: before.name, winner: pidOf(after) } };
    }
    // Not a takeover: 1. Two nodes hold the name, and the older is shown. 2. The older is released. 3. The younger is shown.
    const left = this.entryOf(before.owner, before.name);
    const endedItself =
      before.owner !== after.owner && (left === undefined || isTombstone(left) || this.#ended.has(before));
    if (how === undefined && (end.kind === "ended" || endedItself)) return end;
    const taken: NameEnd = { kind: "takenOver", by: pidOf(after) };
    // 1. Three nodes hold the name. 2. The first loses a clash to the second. 3. The third, older than the second, is shown.
    return how === undefined ? this.#clashReasonOr(before, taken) : taken;
  }

  #clashReasonOr(before: NameEntry, end: NameEnd): NameEnd {
    const by = this.superseder(before, before.name);
    if (by === undefined || by.how === "takenOver") return end;
    const winner = isTombstone(by.entry) ? undefined : pidOf(by.entry);
    return { kind: "ended", reason: { kind: "nameClash", name: before.name, winner } };
  }

  #countHeld(entry: NameEntry | undefined, by: number): void {
    if (entry === undefined) return;
    this.#heldCount += by;
    // A provisional entry's owner may have no table here yet.
    this.#table(entry.owner).heldCount += by;
  }
}

/** Returns the entry's registration id, or undefined for a tombstone or a missing entry. */
function liveId(entry: NameEntry | undefined): number | undefined {
  return entry === undefined || isTombstone(entry) ? undefined : entry.id;
}

/** Returns how `entry` supersedes `ref`, if it does. This covers the owner's earlier registrations, as it has one at a time. */
function supersededBy(entry: NameEntry, ref: EntryRef): SupersededHow | undefined {
  for (const superseded of entry.supersedes) {
    if (superseded.owner === ref.owner && ref.id <= superseded.id) return superseded.how;
  }
  return undefined;
}

function* registrationsOf(holders: readonly NameEntry[]): IterableIterator<Registration> {
  for (const holder of holders) yield toRegistration(holder);
}

function isMany(present: NameEntry | readonly NameEntry[]): present is readonly NameEntry[] {
  return Array.isArray(present);
}
