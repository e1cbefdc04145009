/** Limits on repeated content in one value: the number of elements, and the characters or bytes of strings and buffers. */
const MAX_REPEATED_PARTS = 100_000;
const MAX_REPEATED_CHARS = 1024 * 1024;

/**
 * Limits the expansion of a value that is written out as a tree. The value's encoded size was checked on arrival, but shared
 * references and array holes let a hundred bytes expand to more than fits in memory. So the first occurrence of an object is
 * free, and repetitions are charged to a budget.
 */
export class ExpansionBudget {
  readonly #seen = new Set<object>();
  /** For each buffer, the bytes that its views can still write out without being charged. */
  #freeBytes: Map<ArrayBufferLike, number> | undefined;
  #partsLeft = MAX_REPEATED_PARTS;
  #charsLeft = MAX_REPEATED_CHARS;

  /** Charges an object and its direct children to the budget. Returns false if the budget is exceeded. */
  hasRoomFor(value: object, isRepeat: boolean): boolean {
    if (ArrayBuffer.isView(value)) return this.#hasRoomForBytes(value.buffer, value.byteLength);
    if (value instanceof ArrayBuffer) return this.#hasRoomForBytes(value, value.byteLength);
    this.#partsLeft -= isRepeat ? 1 + sizeOf(value) : holesOf(value);
    if (isRepeat) this.#charsLeft -= ownCharCount(value);
    return this.#partsLeft >= 0 && this.#charsLeft >= 0;
  }

  /** Charges a string inside a repeated object to the budget. Returns false if the budget is exceeded. */
  hasRoomForText(text: string): boolean {
    this.#charsLeft -= text.length;
    return this.#charsLeft >= 0;
  }

  /** Returns true if the object was seen before, and marks it as seen. */
  isRepeat(value: object): boolean {
    const isRepeat = this.#seen.has(value);
    this.#seen.add(value);
    return isRepeat;
  }

  #hasRoomForBytes(buffer: ArrayBufferLike, length: number): boolean {
    this.#freeBytes ??= new Map();
    const freeBytes = this.#freeBytes.get(buffer) ?? buffer.byteLength;
    this.#freeBytes.set(buffer, Math.max(0, freeBytes - length));
    this.#charsLeft -= Math.max(0, length - freeBytes);
    return this.#charsLeft >= 0;
  }
}

function sizeOf(value: object): number {
  if (Array.isArray(value)) return value.length;
  if (value instanceof Map || value instanceof Set) return value.size;
  return Object.keys(value).length;
}

/** Returns the number of characters written for the object itself, such as its keys, excluding its children. */
function ownCharCount(value: object): number {
  if (value instanceof Error) return value.name.length + value.message.length;
  if (value instanceof RegExp) return value.source.length;
  if (Array.isArray(value)) return 0;
  return Object.keys(value).reduce((sum, key) => sum + key.length, 0);
}

function holesOf(value: object): number {
  // Holes in short arrays are not worth counting.
  return Array.isArray(value) && value.length > 1_000 ? value.length - Object.keys(value).length : 0;
}
