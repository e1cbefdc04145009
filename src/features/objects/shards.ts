import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { hashText, rendezvousWeight } from "../../kernel/hash.ts";
import { syncResult } from "../../kernel/user-code.ts";
import { isText } from "../../kernel/validation/text.ts";
import type { Key } from "./store.ts";

/** Number of shards per object type. This and `shardOf` are part of the protocol, so all nodes must agree on them. */
export const SHARDS = 1_024;

/** Maximum size of a key in UTF-8 bytes, summed over all its strings. */
const MAX_KEY_BYTES = 512;
/** Maximum number of strings in an array key. Empty strings take no bytes, so the byte limit is not enough. */
const MAX_KEY_PARTS = 512;

/** No node gets more than this multiple of an equal share. Without a bound, some nodes would get 50% more shards than others. */
const MAX_LOAD_FACTOR = 1.1;

/** @throws InvalidArgumentError */
export function checkKey(key: unknown, path = "key"): Key {
  if (isText(key, MAX_KEY_BYTES)) return key;
  const parts: readonly unknown[] = Array.isArray(key) ? key : [key];
  if (parts.length > MAX_KEY_PARTS)
    throw new InvalidArgumentError(path, key, `an array of at most ${MAX_KEY_PARTS} strings`);
  const isKey = parts.length > 0 && parts.every((part) => typeof part === "string" && part.isWellFormed());
  if (isKey && key !== "" && Buffer.byteLength(parts.join("")) <= MAX_KEY_BYTES) return key as Key;
  throw new InvalidArgumentError(
    path,
    key,
    `a non-empty string, or an array of strings, of at most ${MAX_KEY_BYTES} bytes (valid Unicode)`,
  );
}

/** Copies a key, because both the caller and `together` could mutate the array. */
export function copyKey(key: Key): Key {
  return typeof checkKey(key) === "string" ? key : Object.freeze([...key]);
}

export function isKey(key: unknown): key is Key {
  return typeof key === "string" || (Array.isArray(key) && key.every((part) => typeof part === "string"));
}

/** Returns a unique string for each key. Arrays, and strings that look like JSON, are written as JSON. */
export function textOfKey(key: Key): string {
  return typeof key === "string" && !looksLikeJson(key) ? key : JSON.stringify(key);
}

function looksLikeJson(text: string): boolean {
  return text[0] === '"' || text[0] === "[";
}

export function keyOfText(text: string): Key {
  return looksLikeJson(text) ? (JSON.parse(text) as Key) : text;
}

/** Reads a key that a person has typed: a JSON array of strings, a JSON string, or else the text itself. */
export function keyOfInput(text: string): Key {
  try {
    const key: unknown = keyOfText(text);
    return isKey(key) ? key : text;
  } catch {
    return text;
  }
}

/** @param affinityKey the object's key, or the result of `together` for it */
export function shardOf(type: string, affinityKey: Key): number {
  return hashText(textOfKey(affinityKey), hashText(type)) % SHARDS;
}

/** Returns an object's shard, applying `together`. @throws what `together` throws; InvalidArgumentError if it returns no string */
export function shardOfObject(
  type: string,
  { together }: { readonly together?: ((key: Key) => unknown) | undefined },
  key: Key,
): number {
  if (together === undefined) return shardOf(type, key);
  const affinityKey = syncResult("together", together(key));
  if (typeof affinityKey === "string") return shardOf(type, affinityKey);
  throw new InvalidArgumentError(`definition.together(${quote(key)})`, affinityKey, "a string");
}

/** A host that is eligible to own shards. */
export interface Candidate {
  /** The node's name. It is the same after a restart, so the node gets the same shards again. */
  readonly name: string;
  readonly deployment: number;
}

/**
 * Assigns each shard to the node with the highest weight (rendezvous hashing) that has not reached its quota. Only candidates
 * with the highest `deployment` take part. When a node joins or leaves, few other shards move.
 *
 * @returns for each shard an index into `candidates`; empty if there are none
 */
export function assign(type: string, candidates: readonly Candidate[]): readonly number[] {
  const highest = Math.max(...candidates.map(({ deployment }) => deployment));
  const eligible = candidates.flatMap(({ deployment, name }, index) =>
    deployment === highest ? [{ index, name, hash: hashText(name), shards: 0 }] : [],
  );
  if (eligible.length === 0) return [];
  const quota = Math.ceil((SHARDS / eligible.length) * MAX_LOAD_FACTOR);
  const seed = hashText(type);
  return Array.from({ length: SHARDS }, (_, shard) => {
    const key = hashText(String(shard), seed);
    let best: (typeof eligible)[number] | undefined;
    let bestWeight = -1;
    for (const candidate of eligible) {
      if (candidate.shards >= quota) continue;
      const weight = rendezvousWeight(key, candidate.hash);
      // Names decide a tie: the order of `candidates` is not the same on all nodes.
      if (weight < bestWeight || (weight === bestWeight && best !== undefined && candidate.name > best.name))
        continue;
      best = candidate;
      bestWeight = weight;
    }
    if (best === undefined) return eligible[0]?.index ?? 0;
    best.shards += 1;
    return best.index;
  });
}

export function shardsWhere(matches: (shard: number) => boolean): number[] {
  return [...Array(SHARDS).keys()].filter(matches);
}

/** Encodes a set of shards as the bitmap that a host advertises. */
export function bitsOf(shards: Iterable<number>): Uint8Array {
  const bits = new Uint8Array(SHARDS / 8);
  for (const shard of shards) bits[shard >> 3] = (bits[shard >> 3] ?? 0) | (1 << (shard & 7));
  return bits;
}

export function hasBit(bits: Uint8Array, shard: number): boolean {
  return ((bits[shard >> 3] ?? 0) & (1 << (shard & 7))) !== 0;
}
