import { Buffer } from "node:buffer";
import { appended } from "./appended.ts";
import { MalformedError } from "./malformed.ts";
import { copyBytes, isBytes, isMarked } from "./value-bytes.ts";
import { MAX_DEPTH, type ValueWalk } from "./value-walk.ts";

const NOT_A_TREE: unique symbol = Symbol("not a tree");

/** Approximate sizes in V8. A part (property or item) is a pointer, often plus a string header or a boxed number. */
const MEMORY_BYTES = { object: 48, part: 16, byteArray: 192 } as const;

const FEW_OBJECTS = 4;

const MIN_INT64 = -(2n ** 63n);
const MAX_UINT64 = 2n ** 64n - 1n;

/**
 * Copies a plain tree: primitives, strings, byte arrays, arrays and plain objects, without shared references. The copy has no
 * getters or proxies, so the encoder later sees exactly the data that was validated here.
 *
 * @returns undefined if the value is not a plain tree. It may still be encodable as a graph
 */
export function copyTree(input: unknown, walk: ValueWalk): CopiedTree | undefined {
  const seen: Seen = { tree: undefined, longestBuffer: -1, first: undefined, others: undefined };
  seen.tree = copy(input, walk, seen);
  return seen.tree === NOT_A_TREE ? undefined : seen;
}

export interface CopiedTree {
  tree: unknown;
  /** The length of its longest Buffer, or -1 if it has none. */
  longestBuffer: number;
}

/** The objects visited so far. Most values contain only a few, for which an array is faster than a set. */
interface Seen extends CopiedTree {
  first: object[] | undefined;
  others: Set<object> | undefined;
}

function copy(value: unknown, walk: ValueWalk, seen: Seen): unknown {
  switch (typeof value) {
    case "string":
      walk.countText(value);
      return value;
    case "number":
      walk.countBytes(1);
      return Object.is(value, -0) ? NOT_A_TREE : value;
    case "bigint":
      walk.countBytes(9);
      return value < MIN_INT64 || value > MAX_UINT64 ? NOT_A_TREE : value;
    case "boolean":
    case "undefined":
      walk.countBytes(1);
      return value;
    case "object":
      break;
    default:
      return NOT_A_TREE;
  }
  walk.countBytes(1);
  if (value === null) return value;
  const prototype: unknown = Object.getPrototypeOf(value);
  if (prototype === Object.prototype) return isNew(value, seen) ? copyObject(value, walk, seen) : NOT_A_TREE;
  if (prototype === Array.prototype && Array.isArray(value)) {
    return isNew(value, seen) ? copyArray(value, walk, seen) : NOT_A_TREE;
  }
  if (isBytes(value)) {
    walk.countBytes(value.length);
    if (value instanceof Buffer) seen.longestBuffer = Math.max(seen.longestBuffer, value.length);
    return isNew(value, seen) ? value : NOT_A_TREE;
  }
  return NOT_A_TREE;
}

function isNew(object: object, seen: Seen): boolean {
  const { first } = seen;
  if (first !== undefined) for (const known of first) if (known === object) return false;
  if (first?.length !== FEW_OBJECTS) {
    seen.first = appended(first, object);
    return true;
  }
  seen.others ??= new Set();
  return seen.others.size < seen.others.add(object).size;
}

function copyObject(object: object, walk: ValueWalk, seen: Seen): unknown {
  walk.enter(object);
  const source = object as Readonly<Record<string, unknown>>;
  const copied: Record<string, unknown> = {};
  for (const key of Object.keys(source)) {
    walk.at(key);
    walk.countKey(key);
    // Keys of `Object.prototype` cannot be assigned safely, here or in the decoder: `__proto__` would change the prototype, and
    // assigning `toString` fails in programs that freeze `Object.prototype`.
    if (key in Object.prototype || key === "__proto__") return NOT_A_TREE;
    const part = copy(source[key], walk, seen);
    if (part === NOT_A_TREE) return NOT_A_TREE;
    copied[key] = part;
  }
  walk.leave();
  return copied;
}

function copyArray(array: readonly unknown[], walk: ValueWalk, seen: Seen): unknown {
  walk.enter(array);
  const copied: unknown[] = [];
  for (let index = 0; index < array.length; index += 1) {
    walk.at(index);
    const item = array[index];
    if (item === undefined && !Object.hasOwn(array, index)) return NOT_A_TREE;
    const part = copy(item, walk, seen);
    if (part === NOT_A_TREE) return NOT_A_TREE;
    copied.push(part);
  }
  walk.leave();
  return copied;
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
  found: { frozen: boolean; objectBytes: number } | undefined,
  freezes: boolean,
  depth = 0,
): unknown {
  if (typeof tree !== "object" || tree === null) return tree;
  if (tree instanceof Uint8Array) {
    if (found !== undefined) {
      found.frozen = false;
      found.objectBytes += MEMORY_BYTES.byteArray;
    }
    return copyBytes(tree, isMarked(packed, tree.byteOffset - packed.byteOffset, tree.length));
  }
  if (depth === MAX_DEPTH) throw new MalformedError(`a value nested more than ${MAX_DEPTH} deep`);
  let parts: number;
  if (Array.isArray(tree)) {
    parts = tree.length;
    for (let index = 0; index < tree.length; index += 1) {
      const item: unknown = tree[index];
      if (typeof item === "object" && item !== null)
        tree[index] = finishTree(item, packed, found, freezes, depth + 1);
    }
  } else {
    const object = tree as Record<string, unknown>;
    const keys = Object.keys(object);
    parts = keys.length;
    for (const key of keys) {
      const part = object[key];
      if (typeof part === "object" && part !== null)
        object[key] = finishTree(part, packed, found, freezes, depth + 1);
    }
  }
  if (found !== undefined) found.objectBytes += MEMORY_BYTES.object + parts * MEMORY_BYTES.part;
  return freezes ? Object.freeze(tree) : tree;
}
