/**
 * Finds the n-th of a group's members on one node, in join order. A member that leaves only empties its slot, and a Fenwick tree
 * counts the used slots, so every operation is O(log n).
 */
export class PositionIndex<Entry extends { readonly serial: number }> {
  readonly #slotBySerial = new Map<number, number>();
  /** Slots start at 1. */
  readonly #slots: (Entry | undefined)[] = [undefined];
  /** Element `i` counts the members in the `i & -i` slots that end with slot `i`. */
  readonly #counts = [0];

  constructor(entries: Iterable<Entry>) {
    for (const entry of entries) this.put(entry);
  }

  get isMostlyEmpty(): boolean {
    return this.#slots.length > 2 * this.#slotBySerial.size;
  }

  /** Appends a new member, or replaces the entry of a known one. */
  put(entry: Entry): void {
    const slot = this.#slotBySerial.get(entry.serial) ?? this.#slots.length;
    this.#slots[slot] = entry;
    if (slot < this.#counts.length) return;
    this.#slotBySerial.set(entry.serial, slot);
    let count = 1;
    for (let step = 1; (slot & step) === 0; step *= 2) count += this.#counts[slot - step] as number;
    this.#counts.push(count);
  }

  remove({ serial }: Entry): void {
    let slot = this.#slotBySerial.get(serial) as number;
    this.#slotBySerial.delete(serial);
    this.#slots[slot] = undefined;
    for (; slot < this.#counts.length; slot += slot & -slot) (this.#counts[slot] as number) -= 1;
  }

  at(position: number): Entry | undefined {
    let slot = 0;
    let rest = position;
    for (let step = 1 << (31 - Math.clz32(this.#counts.length)); step > 0; step >>= 1) {
      const count = this.#counts[slot + step];
      if (count === undefined || count > rest) continue;
      slot += step;
      rest -= count;
    }
    return this.#slots[slot + 1];
  }
}
