import { HashTable } from "../kernel/hash-table.ts";
import type { NodeId } from "../kernel/ids.ts";
import { ENDS_REMEMBERED, ENDS_REMEMBERED_PER_NAME } from "./limits.ts";
import { type EntryRef, type NameEntry, sameRegistration } from "./name-entry.ts";
import type { Superseded } from "./name-ops.ts";

/** What a write says of other registrations of its name. */
interface Superseding {
  /** Some node may still show these, if nothing superseded them. */
  readonly supersedes: readonly Superseded[];
  /** These are over by their own nodes' word, and are superseded no longer. Told once; undefined: none. */
  readonly ended: readonly EntryRef[] | undefined;
}

/** What this node knows of the registrations of others: `NameContext` has it. */
interface Known {
  readonly log: { follows(node: NodeId): boolean };
  readonly table: { isOpen(ref: EntryRef, name: string): boolean };
}

const NONE: Superseding = { supersedes: [], ended: undefined };

/**
 * What arbiters see standing, what is superseded under the name here, what has ended here (an arbiter that has just joined may not
 * know), and what is to be taken over.
 */
export function allOver(
  current: readonly Superseded[],
  known: readonly Superseded[],
  ended: readonly EntryRef[],
  taken: readonly EntryRef[],
): readonly Superseded[] {
  if (known.length + ended.length + taken.length === 0) return current;
  return [
    ...current,
    ...known,
    ...ended.map(({ owner, id }) => ({ owner, id, how: "ended" as const })),
    ...taken.map(({ owner, id }) => ({ owner, id, how: "takenOver" as const })),
  ];
}

/** What a new registration of `self` supersedes: what its former entry did, and what is over since, each once. */
export function unitedWith(
  kept: readonly Superseded[],
  since: readonly Superseded[],
  self: NodeId,
): readonly Superseded[] {
  const over = new Map<string, Superseded>(kept.map((each) => [`${each.owner}:${each.id}`, each]));
  for (const each of since) {
    const key = `${each.owner}:${each.id}`;
    // The loser of a clash is told so, though its winner has been taken over since.
    if (each.owner !== self && (each.how !== "takenOver" || !over.has(key))) over.set(key, each);
  }
  return [...over.values()];
}

/** What an entry supersedes once it takes the place of others that superseded something. */
export function inheriting(entry: NameEntry, others: readonly Superseded[]): readonly Superseded[] {
  const all = [...entry.supersedes];
  for (const ref of others) {
    if (ref.owner !== entry.owner && !all.some((known) => sameRegistration(known, ref))) all.push(ref);
  }
  return all;
}

/** Of what was superseded so far, or has ended: what has to be superseded further on, and what has not. */
export function superseding({ log, table }: Known, name: string, before: readonly Superseded[]): Superseding {
  if (before.length === 0) return NONE;
  const supersedes: Superseded[] = [];
  const ended: EntryRef[] = [];
  for (const ref of before) {
    if (ref.how === "ended") {
      ended.push({ owner: ref.owner, id: ref.id });
      continue;
    }
    // With its node down it is over for this one; another may still hear that node, and nothing is known of it there.
    if (!log.follows(ref.owner)) continue;
    if (table.isOpen(ref, name)) supersedes.push(ref);
    else ended.push({ owner: ref.owner, id: ref.id });
  }
  return { supersedes, ended: ended.length === 0 ? undefined : ended };
}

/**
 * Registrations that are over, by the word of some node that has read further in their owner's log than this one:
 *
 * 1. n1 holds a name as r; n2 takes it over as x, which supersedes r. 2. n1 gives way. n2 reads so, and releases x without a
 * tombstone. 3. n3 reads of x and of its end, and only then what n1 wrote: without this it would show r again.
 *
 * Each is kept until this node has read of the end itself. A log is applied in order, and a snapshot never takes it back, so
 * from then on the registration cannot come any more.
 */
export class Ended {
  /** By owner and name, the latest: what its owner registered before that is over as well. */
  readonly #ids = new Map<NodeId, Map<string, number>>();

  get isEmpty(): boolean {
    return this.#ids.size === 0;
  }

  get size(): number {
    let size = 0;
    for (const ids of this.#ids.values()) size += ids.size;
    return size;
  }

  note(name: string, { owner, id }: EntryRef): void {
    let ids = this.#ids.get(owner);
    if (ids === undefined) {
      ids = new Map();
      this.#ids.set(owner, ids);
    }
    ids.set(name, Math.max(id, ids.get(name) ?? 0));
  }

  has({ owner, name, id }: Pick<NameEntry, "owner" | "name" | "id">): boolean {
    if (this.#ids.size === 0) return false;
    return id <= (this.#ids.get(owner)?.get(name) ?? 0);
  }

  /** The owner's log has passed this registration's end. */
  passed(owner: NodeId, name: string, id: number): void {
    const ids = this.#ids.get(owner);
    if (ids === undefined || (ids.get(name) ?? 0) > id) return;
    ids.delete(name);
    if (ids.size === 0) this.#ids.delete(owner);
  }

  /** The owner's log was replaced by what stood at `upTo`. */
  replaced(owner: NodeId, upTo: number, idOf: (name: string) => number | undefined): void {
    for (const [name, id] of this.#ids.get(owner) ?? []) {
      if (id <= upTo && idOf(name) !== id) this.passed(owner, name, id);
    }
  }

  /** The owner is down, and all that it wrote goes with it. */
  forget(owner: NodeId): void {
    this.#ids.delete(owner);
  }
}

/**
 * Which registrations ended lately, as their own nodes wrote. The next registration of the name tells of them:
 *
 * 1. n1 registers a name as r, and releases it. 2. n2 registers it as x. 3. n3 reads of x, and only then what n1 wrote. Did x
 * not say that r is over, n3 would show x, then r, which is older, then x again.
 *
 * It is told for as long as is remembered, which is longer than logs commonly lag behind each other.
 */
export class RecentEnds {
  #recent = new HashTable<string, readonly EntryRef[]>();
  #older = new HashTable<string, readonly EntryRef[]>();

  of(name: string): readonly EntryRef[] {
    if (this.#recent.size === 0) return NO_ENDS;
    return this.#recent.get(name) ?? this.#older.get(name) ?? NO_ENDS;
  }

  note(name: string, { owner, id }: EntryRef): void {
    const before = this.of(name);
    const ref = { owner, id };
    const others = before.length === 0 ? before : before.filter((other) => other.owner !== owner);
    if (this.#recent.size >= ENDS_REMEMBERED) {
      this.#older = this.#recent;
      this.#recent = new HashTable();
    }
    this.#recent.set(
      name,
      others.length === 0 ? [ref] : [ref, ...others.slice(0, ENDS_REMEMBERED_PER_NAME - 1)],
    );
  }
}

const NO_ENDS: readonly EntryRef[] = [];
