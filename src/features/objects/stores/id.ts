import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { checkText } from "../../../kernel/validation/text.ts";
import type { Key, ObjectId } from "../store.ts";

/**
 * Maximum size of a key as JSON, in UTF-8 bytes. It is the same for all stores, so that a program can switch between them.
 * PostgreSQL is the most restrictive: an index entry, which also holds the type, has at most 2,704 bytes.
 */
const MAX_KEY_BYTES = 1_024;

/** An object's type and key as strings that any store accepts. They are unique per object, and `decodeKey` restores the key. */
export interface EncodedId {
  readonly type: string;
  /** The key as JSON, which distinguishes `"a"` from `["a"]` and escapes NUL and invalid Unicode. */
  readonly key: string;
}

/** @throws InvalidArgumentError if the key is too long, or the type name is not valid in every store */
export function encodeId({ type, key }: Pick<ObjectId, "type" | "key">): EncodedId {
  const written = JSON.stringify(key);
  if (3 * written.length > MAX_KEY_BYTES && Buffer.byteLength(written) > MAX_KEY_BYTES)
    throw new InvalidArgumentError("key", key, `at most ${MAX_KEY_BYTES} bytes long, written as JSON`);
  return { type: checkType(type), key: written };
}

export function checkType(type: string): string {
  if (!type.includes("\0")) return checkText(type, "type");
  throw new InvalidArgumentError("type", type, "a string without NUL characters");
}

export function decodeKey(written: string): Key {
  return JSON.parse(written) as Key;
}

export function hasPrefix(key: Key, prefix: string): boolean {
  return (typeof key === "string" ? key : (key[0] ?? "")).startsWith(prefix);
}

/** Returns how the JSON of a string key, and of an array key, starts if the key has the prefix. */
export function encodePrefixes(prefix: string): readonly [string, string] {
  const start = JSON.stringify(prefix).slice(0, -1);
  return [start, `[${start}`];
}

/** Marks Rollcall's own stores, in which a host may claim a key of its own to test them. Shared by all copies of this package. */
export const TAKES_ANY_KEY: unique symbol = Symbol.for("rollcall.takesAnyKey");
