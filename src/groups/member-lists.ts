import { ownCopy } from "../kernel/text.ts";
import { showAnew, showsPlainly } from "../kernel/value.ts";
import type { Member } from "./types.ts";

/** Maximum members in all cached lists together, unless a single list is larger. A full cache is cleared. */
const MEMBERS_KEPT = 131_072;

/** The members of one group at one moment. */
export class MemberList {
  /** Shared between readers. Must not be modified. */
  readonly all: readonly Member[];
  /** True if no member has metadata that must be decoded separately for each reader. */
  readonly #isPlain: boolean;
  #frozen: readonly Member[] | undefined;

  constructor(members: readonly Member[]) {
    this.all = members;
    this.#isPlain = members.every(showsPlainly);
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

const NOBODY = new MemberList([]);

export function copyOfMember(member: Member): Member {
  if (showsPlainly(member)) return { ...member };
  const { pid, node, joins } = member;
  return showAnew({ pid, meta: undefined, node, joins }, () => member.meta);
}

/** Cache of member lists by group. Most groups are read more often than they change. */
export class MemberLists {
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
  forget(group: string): void {
    if (this.#members === 0) return;
    this.#members -= this.#lists.get(group)?.all.length ?? 0;
    this.#lists.delete(group);
  }

  #add(group: string): MemberList {
    const list = new MemberList(this.#read(group));
    const { length } = list.all;
    if (length === 0) return NOBODY;
    if (this.#members + length > MEMBERS_KEPT) {
      this.#lists.clear();
      this.#members = 0;
    }
    this.#lists.set(ownCopy(group), list);
    this.#members += length;
    return list;
  }
}
