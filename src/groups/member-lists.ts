import { type Gauges, sumOf } from "../kernel/telemetry/gauges.ts";
import { copyString } from "../kernel/validation/text.ts";
import { defineMetaGetter, hasPlainMeta } from "../kernel/values/value.ts";
import type { Member } from "./types.ts";

/** Maximum members in all cached lists together, unless a single list is larger. A full cache is cleared. */
const MAX_CACHED_MEMBERS = 131_072;

/** The members of one group at one moment. */
export class MemberList {
  /** Shared between readers. Must not be modified. */
  readonly all: readonly Member[];
  /** True if no member has metadata that must be decoded separately for each reader. */
  readonly #isPlain: boolean;
  #frozen: readonly Member[] | undefined;

  constructor(members: readonly Member[]) {
    this.all = members;
    this.#isPlain = members.every(hasPlainMeta);
  }

  /** A frozen copy, shared by all readers. */
  get frozen(): readonly Member[] {
    this.#frozen ??= Object.freeze(this.copy().map((member) => Object.freeze(member)));
    return this.#frozen;
  }

  /** Returns a copy that the caller may modify. */
  copy(): Member[] {
    if (this.#isPlain) return this.all.map(({ pid, meta, node, joins }) => ({ pid, meta, node, joins }));
    return this.all.map(copyOfMember);
  }
}

const EMPTY_LIST = new MemberList([]);

export function copyOfMember(member: Member): Member {
  if (hasPlainMeta(member)) return { ...member };
  const { pid, node, joins } = member;
  return defineMetaGetter({ pid, meta: undefined, node, joins }, () => member.meta);
}

/** Cache of member lists by group. Most groups are read more often than they change. */
export class MemberListCache {
  readonly #read: (group: string) => readonly Member[];
  readonly #lists = new Map<string, MemberList>();
  #members = 0;

  constructor(read: (group: string) => readonly Member[]) {
    this.#read = read;
  }

  of(group: string): MemberList {
    return this.#lists.get(group) ?? this.#add(group);
  }

  /** Invalidates the cached list of the group. */
  invalidate(group: string): void {
    if (this.#members === 0) return;
    this.#members -= this.#lists.get(group)?.all.length ?? 0;
    this.#lists.delete(group);
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ cachedMembers: this.#members });
    gauges.holds({ cachedMembers: sumOf(this.#lists.values(), ({ all }) => all.length) });
  }

  #add(group: string): MemberList {
    const list = new MemberList(this.#read(group));
    const { length } = list.all;
    if (length === 0) return EMPTY_LIST;
    if (this.#members + length > MAX_CACHED_MEMBERS) {
      this.#lists.clear();
      this.#members = 0;
    }
    this.#lists.set(copyString(group), list);
    this.#members += length;
    return list;
  }
}
