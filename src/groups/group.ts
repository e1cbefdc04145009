import type { NodeId } from "../kernel/ids.ts";
import type { Entry } from "./entry.ts";

/** Up to this many members stand in a plain array: to go over so few takes no time, and a Map takes 200 bytes empty. */
const FEW = 8;

/**
 * One group's members. Most groups are small and a few are huge, so there are two ways to keep them: an array, and, once
 * there are more than a few, a linked list for each node, in which every change costs the same however many there are.
 */
export class Group {
  #members: readonly Entry[] | Crowd = [];

  constructor(readonly name: string) {}

  get size(): number {
    return this.#members instanceof Crowd ? this.#members.size : this.#members.length;
  }

  add(entry: Entry): void {
    if (this.#members instanceof Crowd) this.#members.add(entry);
    // Not by spreading, which leaves room for sixteen more.
    else if (this.#members.length < FEW) this.#members = this.#members.concat(entry);
    else this.#members = new Crowd([...this.#members, entry]);
  }

  /** The same member, written again. */
  replace(before: Entry, after: Entry): void {
    if (this.#members instanceof Crowd) this.#members.replace(before, after);
    else this.#members = this.#members.map((entry) => (entry === before ? after : entry));
  }

  remove(entry: Entry): void {
    // A crowd stays one until it is empty, when the group goes: one that wavers around the limit is not rebuilt each time.
    if (this.#members instanceof Crowd) this.#members.remove(entry);
    else this.#members = this.#members.filter((other) => other !== entry);
  }

  entries(): Iterable<Entry> {
    return this.#members instanceof Crowd ? this.#members.all() : this.#members;
  }

  entriesOn(node: NodeId): Iterable<Entry> {
    if (this.#members instanceof Crowd) return this.#members.on(node);
    return this.#members.filter((entry) => entry.owner.id === node);
  }

  countOn(node: NodeId): number {
    if (this.#members instanceof Crowd) return this.#members.countOn(node);
    return this.#members.reduce((count, entry) => (entry.owner.id === node ? count + 1 : count), 0);
  }

  /** The nodes that have members, each with how many. */
  counts(): ReadonlyMap<NodeId, number> {
    if (this.#members instanceof Crowd) return this.#members.counts();
    const counts = new Map<NodeId, number>();
    for (const entry of this.#members) counts.set(entry.owner.id, (counts.get(entry.owner.id) ?? 0) + 1);
    return counts;
  }
}

/** The members of one node, in the order of joining. */
interface OnNode {
  first: Entry | undefined;
  last: Entry | undefined;
  size: number;
}

class Crowd {
  readonly #byNode = new Map<NodeId, OnNode>();
  size = 0;

  constructor(entries: readonly Entry[]) {
    for (const entry of entries) this.add(entry);
  }

  add(entry: Entry): void {
    const there = this.#listFor(entry);
    link(there, there.last, entry);
    there.last = entry;
    there.size += 1;
    this.size += 1;
  }

  replace(before: Entry, after: Entry): void {
    const there = this.#listFor(before);
    link(there, before.previous, after);
    link(there, after, before.next);
    unlink(before);
  }

  remove(entry: Entry): void {
    const there = this.#listFor(entry);
    link(there, entry.previous, entry.next);
    unlink(entry);
    there.size -= 1;
    if (there.size === 0) this.#byNode.delete(entry.owner.id);
    this.size -= 1;
  }

  countOn(node: NodeId): number {
    return this.#byNode.get(node)?.size ?? 0;
  }

  counts(): ReadonlyMap<NodeId, number> {
    const counts = new Map<NodeId, number>();
    for (const [node, { size }] of this.#byNode) counts.set(node, size);
    return counts;
  }

  *on(node: NodeId): IterableIterator<Entry> {
    for (let entry = this.#byNode.get(node)?.first; entry !== undefined; entry = entry.next) yield entry;
  }

  *all(): IterableIterator<Entry> {
    for (const node of this.#byNode.keys()) yield* this.on(node);
  }

  #listFor({ owner }: Entry): OnNode {
    let there = this.#byNode.get(owner.id);
    if (there === undefined) {
      there = { first: undefined, last: undefined, size: 0 };
      this.#byNode.set(owner.id, there);
    }
    return there;
  }
}

/** Makes neighbours of two. Undefined stands for an end of the list. */
function link(list: OnNode, left: Entry | undefined, right: Entry | undefined): void {
  if (left === undefined) list.first = right;
  else left.next = right;
  if (right === undefined) list.last = left;
  else right.previous = left;
}

/** A snapshot that holds on to an entry must not keep all that came after it. */
function unlink(entry: Entry): void {
  entry.previous = undefined;
  entry.next = undefined;
}
