import { appended, EMPTY } from "../../kernel/collections/appended.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { sumOf } from "../../kernel/telemetry/gauges.ts";
import { MAX_RECENT_ENDS, MAX_RECENT_ENDS_PER_NAME } from "../limits.ts";
import { type EntryRef, type NameEntry, sameRegistration } from "./name-entry.ts";
import type { Superseded } from "./name-ops.ts";

/** What a log entry declares about other registrations of the same name. */
interface SupersededSplit {
  /** Registrations that some node might still show as the holder unless they are superseded. */
  readonly supersedes: readonly Superseded[];
  /** Registrations that their own nodes have ended, and that no longer need superseding. Sent once; undefined if there are none. */
  readonly ended: readonly EntryRef[] | undefined;
}

/** The part of `NameContext` that describes other nodes' registrations. */
interface CausalContext {
  readonly log: { follows(node: NodeId): boolean };
  readonly table: { mayBeLive(ref: EntryRef, name: string): boolean };
}

const NONE: SupersededSplit = { supersedes: [], ended: undefined };

/**
 * Lists all registrations that a new one replaces: those the arbiters reported, those superseded or ended on this node (a newly
 * joined arbiter may not know them), and those being taken over.
 */
export function collectSuperseded(
  current: readonly Superseded[],
  known: readonly Superseded[],
  ended: readonly EntryRef[],
  taken: readonly EntryRef[],
): readonly Superseded[] {
  if (known.length + ended.length + taken.length === 0) return current;
  const all = [...current, ...known];
  for (const { owner, id } of ended) all.push({ owner, id, how: "ended" });
  for (const { owner, id } of taken) all.push({ owner, id, how: "takenOver" });
  return all;
}

/** Merges the superseded list of this node's previous entry with newly superseded registrations, without duplicates. */
export function mergeSuperseded(
  kept: readonly Superseded[],
  since: readonly Superseded[],
  self: NodeId,
): readonly Superseded[] {
  const merged: Superseded[] = [];
  const add = (ref: Superseded, replaces: boolean): void => {
    const index = merged.findIndex((known) => sameRegistration(known, ref));
    if (index < 0) merged.push(ref);
    else if (replaces) merged[index] = ref;
  };
  for (const each of kept) add(each, true);
  // A clash reason wins over "takenOver", so that a loser learns of the clash even if the winner was taken over since.
  for (const each of since) if (each.owner !== self) add(each, each.how !== "takenOver");
  return merged;
}

/** Splits the entry's superseded list, extended by the registrations that the entries it replaces had superseded. */
export function inheritSuperseded(
  context: CausalContext,
  entry: NameEntry,
  others: readonly Superseded[],
): SupersededSplit {
  const all = [...entry.supersedes];
  for (const ref of others) {
    if (ref.owner !== entry.owner && !all.some((known) => sameRegistration(known, ref))) all.push(ref);
  }
  return splitSuperseded(context, entry.name, all);
}

/** Splits registrations into those that must still be superseded and those that have ended. */
export function splitSuperseded(
  { log, table }: CausalContext,
  name: string,
  before: readonly Superseded[],
): SupersededSplit {
  if (before.length === 0) return NONE;
  let supersedes: Superseded[] | undefined;
  let ended: EntryRef[] | undefined;
  for (const ref of before) {
    if (ref.how === "ended") {
      ended = appended(ended, { owner: ref.owner, id: ref.id });
      continue;
    }
    // Omit registrations of down nodes. They are gone here, but must not be declared ended: another node may still reach the
    // owner.
    if (!log.follows(ref.owner)) continue;
    if (table.mayBeLive(ref, name)) supersedes = appended(supersedes, ref);
    else ended = appended(ended, { owner: ref.owner, id: ref.id });
  }
  return { supersedes: supersedes ?? EMPTY, ended };
}

/**
 * Registrations that another node, which has read further in their owner's log, has reported as ended:
 *
 * 1. n1 holds a name as r; n2 takes it over as x, which supersedes r. 2. n1 yields. n2 reads that, and releases x without a
 * tombstone. 3. n3 applies x and its release, and only then n1's log. Without this record it would show r again.
 *
 * Each record is kept until this node has applied the end itself. Logs are applied in order and snapshots never go back, so the
 * registration cannot reappear after that.
 */
export class EndedRegistrations {
  /** The highest ended registration id, by owner and name. The owner's earlier registrations of the name have ended too. */
  readonly #ids = new Map<NodeId, Map<string, number>>();

  get isEmpty(): boolean {
    return this.#ids.size === 0;
  }

  get size(): number {
    return sumOf(this.#ids.values(), (ids) => ids.size);
  }

  note(name: string, { owner, id }: EntryRef): void {
    const ids = getOrCreate(this.#ids, owner, () => new Map());
    ids.set(name, Math.max(id, ids.get(name) ?? 0));
  }

  has({ owner, name, id }: Pick<NameEntry, "owner" | "name" | "id">): boolean {
    if (this.#ids.size === 0) return false;
    return id <= (this.#ids.get(owner)?.get(name) ?? 0);
  }

  /** Drops the record once the owner's log has been applied past the registration's end. */
  endApplied(owner: NodeId, name: string, id: number): void {
    const ids = this.#ids.get(owner);
    if (ids === undefined || (ids.get(name) ?? 0) > id) return;
    ids.delete(name);
    if (ids.size === 0) this.#ids.delete(owner);
  }

  /** Drops the records made redundant by a snapshot of the owner's log at position `upTo`. */
  snapshotApplied(owner: NodeId, upTo: number, idOf: (name: string) => number | undefined): void {
    for (const [name, id] of this.#ids.get(owner) ?? []) {
      if (id <= upTo && idOf(name) !== id) this.endApplied(owner, name, id);
    }
  }

  /** Drops all records of an owner that is down. */
  forget(owner: NodeId): void {
    this.#ids.delete(owner);
  }
}

/**
 * Registrations that their own nodes ended recently. The next registration of the name lists them as ended:
 *
 * 1. n1 registers a name as r, and releases it. 2. n2 registers it as x. 3. n3 applies x, and only then n1's log. If x did not
 * declare r ended, n3 would show x, then the older r, then x again.
 *
 * An end is listed for as long as it is remembered, which is longer than logs usually lag behind each other.
 */
export class RecentEnds {
  #recent = new HashTable<string, readonly EntryRef[]>();
  #older = new HashTable<string, readonly EntryRef[]>();

  of(name: string): readonly EntryRef[] {
    if (this.#recent.size === 0) return EMPTY;
    return this.#recent.get(name) ?? this.#older.get(name) ?? EMPTY;
  }

  note(name: string, { owner, id }: EntryRef): void {
    const before = this.of(name);
    const ref = { owner, id };
    const others = before.length === 0 ? before : before.filter((other) => other.owner !== owner);
    if (this.#recent.size >= MAX_RECENT_ENDS) {
      this.#older = this.#recent;
      this.#recent = new HashTable();
    }
    this.#recent.set(
      name,
      others.length === 0 ? [ref] : [ref, ...others.slice(0, MAX_RECENT_ENDS_PER_NAME - 1)],
    );
  }
}
