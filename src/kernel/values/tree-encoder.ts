import { Buffer } from "node:buffer";
import { EMPTY } from "../collections/appended.ts";
import { MalformedError } from "../errors/malformed.ts";
import { bufferBytesOf, wideTextBytes } from "../memory/memory-estimate.ts";
import { TupleWriter } from "./tuple-writer.ts";
import { copyBytes, isBytes, isMarked, MAX_TREE_BUFFER } from "./value-bytes.ts";
import { MAX_DEPTH, type ValueWalk } from "./value-walk.ts";

/** Approximate sizes in V8. A part (property or item) is a pointer, often plus a string header or a boxed number. */
const MEMORY_BYTES = { object: 48, part: 16, byteArray: 192 } as const;

const FEW_OBJECTS = 4;

const isOwn = Object.prototype.hasOwnProperty;

const MIN_INT64 = -(2n ** 63n);
const MAX_UINT64 = 2n ** 64n - 1n;

/** Undefined while it is in use, because a getter may encode another value. */
let idleWriter: TupleWriter | undefined;

/**
 * Encodes a plain tree: primitives, strings, byte arrays, arrays and plain objects, without shared references. Each part is read
 * once, so getters and proxies cannot change what was validated.
 */
export class TreeEncoder {
  /** Undefined if the value has to be encoded as a graph. */
  readonly bytes: Uint8Array | undefined;
  /** The encoded size if all Buffers were Uint8Arrays. Undefined if the value is not a plain tree. */
  readonly size: number | undefined;
  readonly #walk: ValueWalk;
  readonly #writer = idleWriter ?? new TupleWriter();
  /** The objects visited so far. Most values contain only a few, for which an array is faster than a set. */
  readonly #first = new Array<object | undefined>(FEW_OBJECTS);
  #others: Set<object> | undefined;
  /** The keys of the last object that was encoded. The rows of a table repeat them, and need no second check. */
  #validKeys: readonly string[] = EMPTY;
  #markBytes = 0;
  /** True if a Buffer is too long for a mark. */
  #hasLongBuffer = false;

  constructor(input: unknown, walk: ValueWalk) {
    this.#walk = walk;
    idleWriter = undefined;
    try {
      if (!this.#value(input)) return;
      this.size = this.#writer.size - this.#markBytes;
      if (!this.#hasLongBuffer) this.bytes = this.#writer.end();
    } finally {
      this.#writer.reset();
      idleWriter = this.#writer;
    }
  }

  #value(value: unknown): boolean {
    if (typeof value === "function" || typeof value === "symbol" || Object.is(value, -0)) return false;
    if (typeof value === "string") this.#walk.countText(value);
    else this.#walk.countBytes(typeof value === "bigint" ? 9 : 1);
    if (typeof value === "object" && value !== null) return this.#isNew(value) && this.#container(value);
    if (typeof value === "bigint" && (value < MIN_INT64 || value > MAX_UINT64)) return false;
    this.#writer.item(value);
    return true;
  }

  #container(value: object): boolean {
    if (this.#walk.mayReplace(value)) return false;
    const prototype: unknown = Object.getPrototypeOf(value);
    if (prototype === Object.prototype) return this.#object(value as Readonly<Record<string, unknown>>);
    if (prototype === Array.prototype && Array.isArray(value)) return this.#array(value);
    if (!isBytes(value)) return false;
    this.#walk.countBytes(value.length);
    if (prototype !== Buffer.prototype) this.#writer.item(value);
    else if (value.length <= MAX_TREE_BUFFER) this.#markBytes += this.#writer.markedBytes(value);
    else {
      this.#hasLongBuffer = true;
      this.#writer.item(value);
    }
    return true;
  }

  #isNew(object: object): boolean {
    const first = this.#first;
    for (let index = 0; index < FEW_OBJECTS; index += 1) {
      if (first[index] === object) return false;
      if (first[index] !== undefined) continue;
      first[index] = object;
      return true;
    }
    this.#others ??= new Set();
    return this.#others.size < this.#others.add(object).size;
  }

  #object(object: Readonly<Record<string, unknown>>): boolean {
    const walk = this.#walk;
    walk.enter(object);
    const keys = Object.keys(object);
    this.#writer.mapHeader(keys.length);
    const valid = this.#validKeys;
    for (let index = 0; index < keys.length; index += 1) {
      const key = keys[index] as string;
      const isValid = index < valid.length && key === valid[index];
      walk.at(key);
      walk.countText(key);
      // The decoder cannot safely assign keys of `Object.prototype`: `__proto__` would change the prototype, and assigning
      // `toString` fails in programs that freeze `Object.prototype`.
      if (!isValid && (key in Object.prototype || key === "__proto__")) return false;
      this.#writer.item(key);
      if (!this.#value(object[key])) return false;
    }
    this.#validKeys = keys;
    walk.leave();
    return true;
  }

  #array(array: readonly unknown[]): boolean {
    const walk = this.#walk;
    walk.enter(array);
    // A proxy may report any length.
    const { length } = array;
    if (length >>> 0 !== length) return false;
    this.#writer.arrayHeader(length);
    for (let index = 0; index < length; index += 1) {
      walk.at(index);
      const item = array[index];
      if ((item === undefined && !Object.hasOwn(array, index)) || !this.#value(item)) return false;
    }
    walk.leave();
    return true;
  }
}

/**
 * Copies the byte arrays of a decoded tree so that it no longer references the received frame, and freezes it if asked. Adds the
 * memory used to `found`, and clears `found.frozen` if there are byte arrays, which cannot be frozen.
 *
 * @param packed the bytes that the tree was unpacked from
 */
export function finishTree(
  tree: unknown,
  packed: Uint8Array,
  found: { frozen: boolean; objectBytes: number; bufferBytes?: number } | undefined,
  freezes: boolean,
  depth = 0,
): unknown {
  if (typeof tree !== "object" || tree === null) return tree;
  if (tree instanceof Uint8Array) {
    if (found !== undefined) {
      found.frozen = false;
      found.objectBytes += MEMORY_BYTES.byteArray;
      if (found.bufferBytes !== undefined) found.bufferBytes += bufferBytesOf(tree);
    }
    return copyBytes(tree, isMarked(packed, tree.byteOffset - packed.byteOffset, tree.length));
  }
  if (depth === MAX_DEPTH) throw new MalformedError(`a value nested more than ${MAX_DEPTH} deep`);
  let parts = 0;
  let textBytes = 0;
  if (Array.isArray(tree)) {
    parts = tree.length;
    for (let index = 0; index < tree.length; index += 1) {
      const item: unknown = tree[index];
      if (typeof item === "string") textBytes += wideTextBytes(item);
      else if (typeof item === "object" && item !== null)
        tree[index] = finishTree(item, packed, found, freezes, depth + 1);
    }
  } else {
    const object = tree as Record<string, unknown>;
    // V8 reads the values in this kind of loop without looking their keys up.
    for (const key in object) {
      if (!isOwn.call(object, key)) continue;
      parts += 1;
      const part = object[key];
      if (typeof part === "string") textBytes += wideTextBytes(part);
      if (typeof part !== "object" || part === null) continue;
      const finished = finishTree(part, packed, found, freezes, depth + 1);
      if (finished !== part) object[key] = finished;
    }
  }
  if (found !== undefined) found.objectBytes += MEMORY_BYTES.object + parts * MEMORY_BYTES.part + textBytes;
  return freezes ? Object.freeze(tree) : tree;
}
