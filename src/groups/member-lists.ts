import { invariant } from "../kernel/errors/errors.ts";
import { hashText, rendezvousWeight } from "../kernel/hash.ts";
import { type Gauges, sumOf } from "../kernel/telemetry/gauges.ts";
import { copyString } from "../kernel/validation/text.ts";
import type { Entry } from "./entry.ts";
import { MAX_ARRAY_SIZE } from "./group.ts";
import type { Member } from "./types.ts";

/** Maximum members in all cached lists together, unless a single list is larger. A full cache is cleared. */
const MAX_CACHED_MEMBERS = 131_072;

/** A list that is not read for this many changes is dropped. At any length, applying them costs about as much as a new list. */
const MAX_UNREAD_CHANGES = 256;

/** The current members of one group. They are frozen, so that all readers can share them. */
export class MemberList {
  /** Changes with the group. Callers get copies. */
  readonly all: Member[];
  unreadChanges = 0;
  /** The serial of each member. A search among numbers is far faster than one among pids. */
  readonly #serials: number[];
  /** The hash of each pid. Only groups that are picked from by hash have them. */
  #hashes: number[] | undefined;
  #frozen: readonly Member[] | undefined;

  constructor(entries: readonly Entry[]) {
    this.all = entries.map(memberOf);
    this.#serials = entries.map(({ serial }) => serial);
  }

  /** Applies an update, a leave (no `after`) or a join (no `before`), which a large group has already linked. */
  apply(before: Entry | undefined, after: Entry | undefined): void {
    this.#frozen = undefined;
    if (after === undefined) {
      const index = this.#indexOf(before as Entry);
      for (const column of [this.all, this.#serials, this.#hashes]) column?.splice(index, 1);
    } else if (before === undefined) {
      const { owner, previous } = after;
      const isLast = previous === undefined || this.all.at(-1)?.node === owner.id;
      const index = isLast ? this.all.length : this.#indexOf(previous) + 1;
      const member = memberOf(after);
      this.all.splice(index, 0, member);
      this.#serials.splice(index, 0, after.serial);
      this.#hashes?.splice(index, 0, hashOf(member));
    } else this.all[this.#indexOf(before)] = memberOf(after);
  }

  /** The same array until the group changes. */
  get frozen(): readonly Member[] {
    this.#frozen ??= Object.freeze(this.all.slice());
    return this.#frozen;
  }

  /** Picks by rendezvous hashing: every node picks the same member, and a join or leave moves only that member's keys. */
  pickByHash(key: string): Member | undefined {
    this.#hashes ??= this.all.map(hashOf);
    const { all } = this;
    const hashes = this.#hashes;
    const keyHash = hashText(key) | 0;
    let best = 0;
    let bestWeight = -1;
    for (let index = 0; index < hashes.length; index += 1) {
      const weight = rendezvousWeight(keyHash, hashes[index] as number);
      if (weight < bestWeight) continue;
      if (weight === bestWeight && (all[best] as Member).pid < (all[index] as Member).pid) continue;
      best = index;
      bestWeight = weight;
    }
    return all[best];
  }

  #indexOf({ owner, serial }: Entry): number {
    let index = this.#serials.indexOf(serial);
    while (index !== -1 && this.all[index]?.node !== owner.id)
      index = this.#serials.indexOf(serial, index + 1);
    invariant(index !== -1, "a cached list has every member of its group");
    return index;
  }
}

const EMPTY_LIST = new MemberList([]);

function memberOf(entry: Entry): Member {
  return Object.freeze(entry.toMember());
}

/** Signed, because V8 keeps such integers in an array without converting them. */
function hashOf({ pid }: Member): number {
  return hashText(pid) | 0;
}

/** Keeps the member lists of the groups that are being read up to date. */
export class MemberListCache {
  readonly #read: (group: string) => readonly Entry[];
  readonly #lists = new Map<string, MemberList>();
  #members = 0;

  constructor(read: (group: string) => readonly Entry[]) {
    this.#read = read;
  }

  of(group: string): MemberList {
    const list = this.#lists.get(group) ?? this.#add(group);
    list.unreadChanges = 0;
    return list;
  }

  /** Call it after the group has changed. The arguments are those of `MemberList.apply`. */
  apply(group: string, before: Entry | undefined, after: Entry | undefined): void {
    const list = this.#members === 0 ? undefined : this.#lists.get(group);
    if (list === undefined) return;
    list.unreadChanges += 1;
    // A small group has no links, and gets another order when it grows large.
    if (list.all.length <= MAX_ARRAY_SIZE || list.unreadChanges > MAX_UNREAD_CHANGES) this.invalidate(group);
    else {
      this.#members -= list.all.length;
      list.apply(before, after);
      this.#members += list.all.length;
      if (this.#members > MAX_CACHED_MEMBERS && this.#lists.size > 1) this.invalidate(group);
    }
  }

  invalidate(group: string): void {
    this.#members -= this.#lists.get(group)?.all.length ?? 0;
    this.#lists.delete(group);
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ cachedMembers: this.#members });
    gauges.holds({ cachedMembers: sumOf(this.#lists.values(), ({ all }) => all.length) });
  }

  #add(group: string): MemberList {
    const entries = this.#read(group);
    if (entries.length === 0) return EMPTY_LIST;
    if (this.#members + entries.length > MAX_CACHED_MEMBERS) {
      this.#lists.clear();
      this.#members = 0;
    }
    const list = new MemberList(entries);
    this.#lists.set(copyString(group), list);
    this.#members += entries.length;
    return list;
  }
}
