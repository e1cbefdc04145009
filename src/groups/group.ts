import { getOrCreate } from "../kernel/collections/get-or-create.ts";
import type { NodeId } from "../kernel/ids.ts";
import type { Entry } from "./entry.ts";
import { PositionIndex } from "./position-index.ts";

/** Groups up to this size use a plain array. Scanning so few members is fast, and even an empty Map takes 200 bytes. */
export const MAX_ARRAY_SIZE = 8;

/**
 * The members of one group. Most groups are small and a few are huge, so there are two representations: an array for small
 * groups, and for large ones a linked list per node, in which every change is O(1).
 */
export class Group {
  #members: readonly Entry[] | LargeGroup = [];

  constructor(readonly name: string) {}

  get size(): number {
    return this.#members instanceof LargeGroup ? this.#members.size : this.#members.length;
  }

  add(entry: Entry): void {
    if (this.#members instanceof LargeGroup) this.#members.add(entry);
    // Use concat, because spreading allocates spare capacity for sixteen more elements.
    else if (this.#members.length < MAX_ARRAY_SIZE) this.#members = this.#members.concat(entry);
    else this.#members = new LargeGroup([...this.#members, entry]);
  }

  /** Replaces a member's entry with its rewritten version. */
  replace(before: Entry, after: Entry): void {
    if (this.#members instanceof LargeGroup) this.#members.replace(before, after);
    else this.#members = this.#members.map((entry) => (entry === before ? after : entry));
  }

  remove(entry: Entry): void {
    // A large group never converts back to an array, so a size that hovers around the limit causes no repeated rebuilds.
    if (this.#members instanceof LargeGroup) this.#members.remove(entry);
    else this.#members = this.#members.filter((other) => other !== entry);
  }

  /** Removes all members on a node. Returns false if there were none. */
  removeNode(node: NodeId): boolean {
    const { size } = this;
    if (this.#members instanceof LargeGroup) this.#members.removeNode(node);
    else this.#members = this.#members.filter((entry) => entry.owner.id !== node);
    return this.size < size;
  }

  /** Returns the entries of one node or of all. Later changes do not affect the result. */
  entries(node?: NodeId): readonly Entry[] {
    if (this.#members instanceof LargeGroup) return this.#members.entries(node);
    return node === undefined ? this.#members : this.#members.filter((entry) => entry.owner.id === node);
  }

  countOn(node: NodeId): number {
    if (this.#members instanceof LargeGroup) return this.#members.countOn(node);
    return this.#members.reduce((count, entry) => (entry.owner.id === node ? count + 1 : count), 0);
  }

  /** Returns the entry at a position of `entries(node)`. */
  at(position: number, node?: NodeId): Entry | undefined {
    if (this.#members instanceof LargeGroup) return this.#members.at(position, node);
    return this.entries(node)[position];
  }

  /** Splits `entries()` into runs of members on one node. */
  runs(): Iterable<readonly [NodeId, number]> {
    return this.#members instanceof LargeGroup
      ? this.counts()
      : this.#members.map(({ owner }) => [owner.id, 1]);
  }

  /** Returns the member count of each node that has members. */
  counts(): ReadonlyMap<NodeId, number> {
    if (this.#members instanceof LargeGroup) return this.#members.counts();
    const counts = new Map<NodeId, number>();
    for (const entry of this.#members) counts.set(entry.owner.id, (counts.get(entry.owner.id) ?? 0) + 1);
    return counts;
  }
}

/** Linked list of a group's members on one node, in join order. */
interface NodeMemberList {
  first: Entry | undefined;
  last: Entry | undefined;
  size: number;
  /** Built by the first read by position, so that only groups that are picked from pay for it. */
  positions?: PositionIndex<Entry> | undefined;
}

class LargeGroup {
  readonly #byNode = new Map<NodeId, NodeMemberList>();
  size = 0;

  constructor(entries: readonly Entry[]) {
    for (const entry of entries) this.add(entry);
  }

  add(entry: Entry): void {
    const list = this.#listFor(entry);
    link(list, list.last, entry);
    list.last = entry;
    list.positions?.put(entry);
    list.size += 1;
    this.size += 1;
  }

  replace(before: Entry, after: Entry): void {
    const list = this.#listFor(before);
    link(list, before.previous, after);
    link(list, after, before.next);
    unlink(before);
    list.positions?.put(after);
  }

  remove(entry: Entry): void {
    const list = this.#listFor(entry);
    link(list, entry.previous, entry.next);
    unlink(entry);
    list.positions?.remove(entry);
    if (list.positions?.isMostlyEmpty) list.positions = undefined;
    list.size -= 1;
    if (list.size === 0) this.#byNode.delete(entry.owner.id);
    this.size -= 1;
  }

  removeNode(node: NodeId): void {
    const count = this.countOn(node);
    if (count > 0) this.#byNode.delete(node);
    this.size -= count;
  }

  countOn(node: NodeId): number {
    return this.#byNode.get(node)?.size ?? 0;
  }

  counts(): ReadonlyMap<NodeId, number> {
    const counts = new Map<NodeId, number>();
    for (const [node, { size }] of this.#byNode) counts.set(node, size);
    return counts;
  }

  at(position: number, only?: NodeId): Entry | undefined {
    let rest = position;
    for (const [node, list] of this.#byNode) {
      if (only !== undefined && node !== only) continue;
      if (rest < list.size) {
        list.positions ??= new PositionIndex(this.entries(node));
        return list.positions.at(rest);
      }
      rest -= list.size;
    }
    return undefined;
  }

  entries(only?: NodeId): Entry[] {
    const entries = new Array<Entry>(only === undefined ? this.size : this.countOn(only));
    let count = 0;
    for (const list of only === undefined ? this.#byNode.values() : [this.#byNode.get(only)])
      for (let entry = list?.first; entry !== undefined; entry = entry.next) entries[count++] = entry;
    return entries;
  }

  #listFor({ owner }: Entry): NodeMemberList {
    return getOrCreate(this.#byNode, owner.id, emptyList);
  }
}

function emptyList(): NodeMemberList {
  return { first: undefined, last: undefined, size: 0 };
}

/** Links two entries as neighbours. Undefined stands for an end of the list. */
function link(list: NodeMemberList, left: Entry | undefined, right: Entry | undefined): void {
  if (left === undefined) list.first = right;
  else left.next = right;
  if (right === undefined) list.last = left;
  else right.previous = left;
}

/** Clears the entry's links, so that a snapshot that references it does not keep the rest of the list in memory. */
function unlink(entry: Entry): void {
  entry.previous = undefined;
  entry.next = undefined;
}
