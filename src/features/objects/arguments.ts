import { types } from "node:util";
import { InvalidArgumentError, LimitExceededError } from "../../kernel/errors.ts";
import { digestBytes, hashNumber, hashText } from "../../kernel/hash.ts";
import { MalformedError } from "../../kernel/malformed.ts";
import { Value } from "../../kernel/value.ts";
import { type ByteLimit, MAX_DEPTH } from "../../kernel/value-walk.ts";

/**
 * Copies the arguments of a call. The call may be queued, and the caller may change them in the meantime.
 *
 * @param call the name of the call in error messages
 * @throws InvalidArgumentError, LimitExceededError
 */
export function copyArguments(args: readonly unknown[], limit: ByteLimit, call: string): Value {
  try {
    return Value.encode(args, limit, "args");
  } catch (error) {
    throw markNotStarted(error instanceof InvalidArgumentError ? withArgumentPath(error, call) : error);
  }
}

/** @throws MalformedError */
export function readArguments(bytes: Uint8Array): readonly unknown[] {
  const args = Value.fromBytes(bytes).mutableCopy();
  if (Array.isArray(args)) return args;
  throw new MalformedError("not the arguments of a call to an object");
}

/**
 * Returns a 32-bit digest of decoded arguments. It is stored with remembered calls, so it must not change between releases.
 *
 * The encoded bytes would not do, because equal arguments can differ in them. The digest ignores the order of keys and of the
 * entries of a Map or Set, properties and last arguments that are undefined, which parts are shared, the stack of an error, and
 * whether bytes are a Buffer, which earlier releases do not send.
 */
export function digestArguments(args: readonly unknown[]): number {
  const digests = new Map<object, number>();
  const digest = (value: unknown, depth: number): number => {
    if (typeof value !== "object" || value === null) return hashText(String(value), hashText(typeof value));
    // Shared references allow paths that are longer than the nesting of the encoded value.
    const known = depth > MAX_DEPTH ? 0 : digests.get(value);
    if (known !== undefined) return known;
    // A cycle ends at this entry.
    digests.set(value, 0);
    const result = digestObject(value, (part) => digest(part, depth + 1));
    digests.set(value, result);
    return result;
  };
  return digest(args.slice(0, args.findLastIndex((arg) => arg !== undefined) + 1), 0);
}

function digestObject(value: object, digest: (part: unknown) => number): number {
  let hash = hashText(Object.prototype.toString.call(value));
  const chain = (start: number, part: unknown): number => hashNumber(start * 31 + digest(part));
  if (ArrayBuffer.isView(value))
    return digestBytes(new Uint8Array(value.buffer, value.byteOffset, value.byteLength), hash) >>> 0;
  if (value instanceof ArrayBuffer) return digestBytes(new Uint8Array(value), hash) >>> 0;
  if (value instanceof Date || types.isBoxedPrimitive(value)) return chain(hash, value.valueOf());
  if (value instanceof RegExp) return chain(hash, String(value));
  if (value instanceof Map || value instanceof Set) {
    for (const entry of value) hash = (hash + chain(0, entry)) >>> 0;
  } else if (Array.isArray(value)) {
    for (const item of value) hash = chain(hash, item);
  } else {
    for (const key of Object.getOwnPropertyNames(value).sort()) {
      const part: unknown = Reflect.get(value, key);
      if (part !== undefined && !(key === "stack" && value instanceof Error))
        hash = chain(hashText(key, hash), part);
    }
  }
  return hash;
}

function withArgumentPath(error: InvalidArgumentError, call: string): InvalidArgumentError {
  const [, index = "", rest = ""] = /^args\[(\d+)\](.*)$/s.exec(error.path) ?? [];
  if (index === "") return error;
  const root = `argument ${Number(index) + 1} of ${call}${rest === "" ? "" : ": "}`;
  const message = error.message.replace(`args[${index}]`, () => root);
  return new InvalidArgumentError(root + rest, error.value, error.expected, message);
}

function markNotStarted(error: unknown): unknown {
  if (error instanceof InvalidArgumentError || error instanceof LimitExceededError)
    Object.defineProperty(error, "outcome", { value: "none", enumerable: true });
  return error;
}
