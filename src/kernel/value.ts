import { inspect, isDeepStrictEqual } from "node:util";
import { MalformedError } from "./malformed.ts";
import { pack, unpack } from "./msgpack.ts";
import { packBytes, packText, readText, viewBytes } from "./value-flat.ts";
import { flatten } from "./value-graph.ts";
import { type Rebuilt, rebuild } from "./value-rebuild.ts";
import { copyTree, isBytes, NOT_A_TREE, settleTree } from "./value-tree.ts";
import { type ByteLimit, overLimit, ValueWalk } from "./value-walk.ts";

/**
 * In front of a value that is written as a graph. MessagePack never starts with this byte, so a plain tree, which most values
 * are, is MessagePack as it stands.
 */
const GRAPH = 0xc1;

const NOTHING = pack(undefined);

/** In place of a value that somebody was given, and nobody else may be. */
const GIVEN_AWAY: unique symbol = Symbol("given away");

/** Room for an object's key, the name and id of a call, and the chain of its callers. */
const ENVELOPE_BYTES = 4_096;

/** A message of Rollcall's own around a user's value. `Value.encode` does not count its overhead against the user's limit. */
export class Envelope<T> {
  constructor(
    readonly message: T,
    /** The default is an upper bound, for values whose size was checked before. */
    readonly overheadBytes = ENVELOPE_BYTES,
  ) {}
}

/**
 * What a user sends, or says about a name or a member: taken by copy when it enters. Where it is received, no reader sees what
 * another does to it.
 *
 * It may be anything that structured clone takes, except functions and instances of classes: primitives (not symbols), plain
 * objects and arrays, Map, Set, Date, RegExp, ArrayBuffer, typed arrays and DataView, boxed primitives, and errors, with
 * shared and cyclic references. It differs from structured clone in this: an object without a prototype arrives without one;
 * a view takes along only the bytes it shows; a subclass of an error or of Date arrives as the built-in class it extends; only
 * the items of an array are taken, not other properties of it; text that has no UTF-8 form is refused.
 */
export class Value {
  /** Carries undefined: the metadata of what was given none. */
  static readonly undefined: Value = new Value(NOTHING);

  /** MessagePack, or the byte 0xc1 and then MessagePack. Nobody may write to it. */
  readonly bytes: Uint8Array;
  #decoded: Rebuilt | undefined;

  private constructor(bytes: Uint8Array, decoded?: Rebuilt) {
    this.bytes = bytes;
    this.#decoded = decoded;
  }

  /**
   * Takes a copy of `input`: later changes to it show nowhere.
   *
   * @param path how messages of errors call `input`
   * @throws InvalidArgumentError for what is not a value, or is nested more than 200 deep; its `path` leads to the part
   * @throws LimitExceededError when the copy would be larger than `limit`
   */
  static encode(input: unknown, limit: ByteLimit, path: string): Value {
    if (input === undefined) return Value.undefined;
    const flat = Value.#encodeFlat(input, limit);
    if (flat !== undefined) return flat;
    if (input instanceof Envelope)
      return Value.#encodeNested(input.message, limit, path, input.overheadBytes);
    return Value.#encodeNested(input, limit, path, 0);
  }

  static #encodeNested(input: unknown, limit: ByteLimit, path: string, freeBytes: number): Value {
    const tree = copyTree(input, new ValueWalk(path, limit, freeBytes));
    const bytes =
      tree === NOT_A_TREE ? encodeGraph(input, new ValueWalk(path, limit, freeBytes)) : pack(tree);
    if (bytes.length - freeBytes > limit.bytes) throw overLimit(path, limit, bytes.length - freeBytes);
    return new Value(bytes);
  }

  /** Undefined for what takes more than a look to judge. */
  static #encodeFlat(input: unknown, limit: ByteLimit): Value | undefined {
    let bytes: Uint8Array;
    let decoded: Rebuilt | undefined;
    if (typeof input === "string") {
      if (input.length > limit.bytes || !input.isWellFormed()) return undefined;
      bytes = packText(input);
      decoded = { value: input, frozen: true, comparable: true, objectBytes: 0 };
    } else {
      if (!isBytes(input) || input.length > limit.bytes) return undefined;
      bytes = packBytes(input);
    }
    return bytes.length > limit.bytes ? undefined : new Value(bytes, decoded);
  }

  /** Takes bytes as they came from the bus, neither decoded nor copied: `kept` copies. */
  static fromBytes(bytes: Uint8Array): Value {
    return new Value(bytes);
  }

  /** As `fromBytes`, with bytes of its own. */
  static copyOf(bytes: Uint8Array): Value {
    // Most metadata is undefined, which nothing else begins like.
    return bytes[0] === NOTHING[0] ? Value.undefined : new Value(new Uint8Array(bytes));
  }

  /** The same value with bytes of its own, for tables: the others are views that hold on to a whole frame. */
  kept(): Value {
    return Value.copyOf(this.bytes);
  }

  /**
   * Whether `get` gives everyone the same object: when it holds nothing but primitives, plain objects and arrays, which are
   * frozen all the way down. Map, Set, Date, RegExp, Error, boxed primitives, buffers and typed arrays cannot be.
   *
   * @throws MalformedError when the bytes are not a value
   */
  get isShared(): boolean {
    this.#decoded ??= decode(this.bytes);
    return this.#decoded.frozen;
  }

  /**
   * An estimate of the memory of the decoded value, which can be 60 times its encoding.
   *
   * @throws MalformedError when the bytes are not a value
   */
  get decodedBytes(): number {
    this.#decoded ??= decode(this.bytes);
    return this.bytes.length + this.#decoded.objectBytes;
  }

  /**
   * What was encoded. It is decoded once and given to everyone, if it is shared; else everyone is given another.
   *
   * @throws MalformedError when the bytes are not a value
   */
  get(): unknown {
    this.#decoded ??= decode(this.bytes);
    const { frozen, value } = this.#decoded;
    if (frozen) return value;
    if (value === GIVEN_AWAY) return decode(this.bytes).value;
    this.#decoded.value = GIVEN_AWAY;
    return value;
  }

  /**
   * A new copy that its reader may change: nothing in it is frozen or shared.
   *
   * @throws MalformedError when the bytes are not a value
   */
  mutableCopy(): unknown {
    const { bytes } = this;
    return bytes[0] === GRAPH
      ? rebuild(unpack(bytes.subarray(1)), false).value
      : settleTree(unpack(bytes), undefined);
  }

  /** For many readers: what all of them are given, if it is shared; else this, and each calls `get`. */
  forMany(): unknown {
    return this.isShared ? this.get() : this;
  }

  /**
   * Whether both decode to the same: the order of keys does not matter. Of values that take long to compare (shared
   * references, objects in a Set or as keys of a Map) only the bytes are compared. Never throws.
   */
  equals(other: Value): boolean {
    if (this === other || Buffer.compare(this.bytes, other.bytes) === 0) return true;
    try {
      return this.#comparable() && other.#comparable() && isDeepStrictEqual(this.get(), other.get());
    } catch (error) {
      if (error instanceof MalformedError) return false;
      throw error;
    }
  }

  #comparable(): boolean {
    this.#decoded ??= decode(this.bytes);
    return this.#decoded.comparable;
  }
}

function encodeGraph(input: unknown, walk: ValueWalk): Uint8Array {
  const nodes = pack(flatten(input, walk));
  const bytes = new Uint8Array(1 + nodes.length);
  bytes[0] = GRAPH;
  bytes.set(nodes, 1);
  return bytes;
}

function decode(bytes: Uint8Array): Rebuilt {
  if (bytes[0] === GRAPH) return rebuild(unpack(bytes.subarray(1)));
  const text = readText(bytes, 0, bytes.length);
  if (text !== undefined) return { value: text, frozen: true, comparable: true, objectBytes: 0 };
  const view = viewBytes(bytes, 0, bytes.length);
  if (view !== undefined)
    return { value: new Uint8Array(view), frozen: false, comparable: true, objectBytes: 0 };
  const decoded: Rebuilt = { value: undefined, frozen: true, comparable: true, objectBytes: 0 };
  decoded.value = settleTree(unpack(bytes), decoded);
  return decoded;
}

/**
 * Lets users read metadata as the property `meta` of an object. One object may be given to many of them, as an event is to all
 * who watch; so what they could change there is decoded anew at each access. Other metadata is a property like any other.
 *
 * Bytes of a peer that are no value are found out only here. They show as undefined, for they must not keep anyone from
 * reading the rest.
 */
export function showMeta<T extends { readonly meta: unknown }>(holder: T, meta: Value): T {
  try {
    if (meta.isShared) {
      (holder as { meta: unknown }).meta = meta.get();
      return holder;
    }
  } catch (error) {
    if (error instanceof MalformedError) return holder;
    throw error;
  }
  return showAnew(holder, () => meta.get());
}

/** As `showMeta`, of metadata that is made anew at each access. */
export function showAnew<T extends { readonly meta: unknown }>(holder: T, get: () => unknown): T {
  Object.defineProperty(holder, "meta", { get, enumerable: true, configurable: true });
  // Printed like any property, and not as "[Getter]".
  Object.defineProperty(holder, inspect.custom, { value: plainCopy, configurable: true });
  return holder;
}

function plainCopy(this: object): object {
  return { ...this };
}

/** Whether `showMeta` made it a property like any other: then a copy of the object is as good as another one. */
export function showsPlainly(holder: object): boolean {
  return !(inspect.custom in holder);
}
