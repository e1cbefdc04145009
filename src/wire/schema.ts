import { EMPTY } from "../kernel/collections/appended.ts";
import { invariant, RollcallError } from "../kernel/errors/errors.ts";
import { MalformedError } from "../kernel/errors/malformed.ts";
import { quote } from "../kernel/errors/quote.ts";
import { isNodeId, isPid, type NodeId, type Pid } from "../kernel/ids.ts";
import { isStamp, type Stamp } from "../kernel/time/hybrid-logical-clock.ts";
import { isText, MAX_NAME_BYTES } from "../kernel/validation/text.ts";
import { readTuples } from "../kernel/values/tuple-reader.ts";
import { TupleWriter } from "../kernel/values/tuple-writer.ts";
import { Value } from "../kernel/values/value.ts";

/** Converts one field of a message to and from its wire form. */
export interface Field<T> {
  /** @throws MalformedError if the value is invalid. No other error is thrown. */
  read(value: unknown): T;
  write(value: T): unknown;
}

/** Written by a field to leave itself out at the end of a tuple. It becomes nil if a later field is written. */
export const OMITTED = Symbol("omitted");

/** The type that a field, a tuple or a union reads and writes. */
export type TypeOf<F> = F extends Field<infer T> ? T : never;

/** The fields of a tuple, in wire order. New fields must go last and be optional. */
export type Shape = Readonly<Record<string, Field<unknown>>>;

export type RecordOf<S extends Shape> = { readonly [K in keyof S]: TypeOf<S[K]> };

/** Maps each kind to its wire code, which must never be reused, and to the fields that follow the code. */
export type Variants = Readonly<Record<string, readonly [code: number, shape: Shape]>>;

export type UnionOf<V extends Variants> = {
  [K in keyof V & string]: { readonly kind: K } & RecordOf<V[K][1]>;
}[keyof V & string];

/** A non-negative safe integer. */
export const nat: Field<number> = {
  read(value) {
    if (typeof value === "number" && value >= 0 && Number.isSafeInteger(value)) return value;
    throw unexpected(value, "a whole number from 0 to 2^53 - 1");
  },
  write: identity,
};

export const flag: Field<boolean> = {
  read(value) {
    if (typeof value === "boolean") return value;
    throw unexpected(value, "true or false");
  },
  write: identity,
};

/** A flag at the end of a tuple, which takes no byte if it is false. */
export const trailingFlag: Field<boolean> = {
  read: (value) => flag.read(value ?? false),
  write: (value) => value || OMITTED,
};

/** Any number, NaN and the infinities included. -0 arrives as 0. */
export const float: Field<number> = {
  read(value) {
    if (typeof value === "number") return value;
    throw unexpected(value, "a number");
  },
  write: identity,
};

/** A name, group or scope: 1 to 512 bytes of well-formed Unicode. */
export const text: Field<string> = {
  read(value) {
    if (isText(value)) return value;
    throw unexpected(value, `a string of 1 to ${MAX_NAME_BYTES} bytes`);
  },
  write: identity,
};

/** A byte array, read as a view into the frame. Copy it to keep it longer than the frame. */
export const bytes: Field<Uint8Array> = {
  read(value) {
    if (value instanceof Uint8Array) return value;
    throw unexpected(value, "bytes");
  },
  write: identity,
};

/** Valid node ids that were read recently. Entries then share one string for a node, and it is checked only once. */
const knownNodeIds = new Map<unknown, NodeId>();
const MAX_KNOWN_NODE_IDS = 1_024;

export const nodeId: Field<NodeId> = {
  read(value) {
    const known = knownNodeIds.get(value);
    if (known !== undefined) return known;
    if (!isNodeId(value)) throw unexpected(value, "a node id");
    if (knownNodeIds.size === MAX_KNOWN_NODE_IDS) knownNodeIds.clear();
    knownNodeIds.set(value, value);
    return value;
  },
  write: identity,
};

export const pid: Field<Pid> = {
  read(value) {
    if (isPid(value)) return value;
    throw unexpected(value, "a pid");
  },
  write: identity,
};

function identity(value: unknown): unknown {
  return value;
}

function unexpected(value: unknown, expected: string): MalformedError {
  return new MalformedError(`${quote(value)} instead of ${expected}`);
}

/** An optional field. Nil, or a missing value at the end of a tuple, is read as undefined. */
export function optional<T>(inner: Field<T>): Field<T | undefined> {
  return {
    read: (value) => (value === null || value === undefined ? undefined : inner.read(value)),
    write: (value) => (value === undefined ? null : inner.write(value)),
  };
}

/** An optional field that takes no byte at the end of a message. */
export function trailing<T>(inner: Field<T>): Field<T | undefined> {
  return { read: optional(inner).read, write: (held) => (held === undefined ? OMITTED : inner.write(held)) };
}

/** @param max the maximum length. It also applies to the writer, which must split longer lists. */
export function list<T>(inner: Field<T>, max: number): Field<readonly T[]> {
  return {
    read(value) {
      if (!Array.isArray(value)) throw new MalformedError(`${quote(value)} instead of a list`);
      if (value.length > max)
        throw new MalformedError(`a list of ${value.length} items, but the maximum is ${max}`);
      return value.length === 0 ? EMPTY : value.map((item) => inner.read(item));
    },
    write(items) {
      if (items.length > max)
        invariant(false, `a list on the wire has at most ${max} items, not ${items.length}`);
      return items.length === 0 ? EMPTY : items.map((item) => inner.write(item));
    },
  };
}

/**
 * A record, encoded as an array of its fields in declaration order. Extra fields from a newer version are ignored. Optional
 * fields that an older version omits are read as undefined.
 */
export function tuple<const S extends Shape>(shape: S): Field<RecordOf<S>> {
  const layout = layOut(shape, 0);
  return {
    read: (value) => readParts(layout, partsOf(value)) as RecordOf<S>,
    write: (record) => writeParts(layout, record, []),
  };
}

/** Returns the fields of a tuple. @throws MalformedError */
export function partsOf(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  throw unexpected(value, "a tuple");
}

/** One of the causes, encoded as its index. So new causes are only ever added at the end. */
export function causeIn<Cause>(causes: readonly Cause[]): Field<Cause> {
  return {
    read(wire) {
      const cause = causes[nat.read(wire)];
      if (cause !== undefined) return cause;
      throw new MalformedError(`${quote(wire)} instead of a cause code`);
    },
    write: (cause) => causes.indexOf(cause),
  };
}

/** A tagged union: one of several tuples, identified by a leading code. */
export function oneOf<const V extends Variants>(variants: V): Field<UnionOf<V>> {
  const { byCode, byKind } = indexVariants(variants);
  return {
    read(value) {
      const layout = byCode.get(codeOf(value));
      if (layout === undefined) throw new MalformedError(`the unknown code ${quote(codeOf(value))}`);
      return readParts(layout, value as unknown[]) as UnionOf<V>;
    },
    write: (record) => writeVariant(byKind, record as Tagged),
  };
}

/** The encoder and decoder for one table of message types. */
export interface Messages<M> {
  encode(message: M): Uint8Array;
  /**
   * Decodes consecutive messages. A message with an unknown code, from a newer version, is skipped and reported.
   *
   * @throws MalformedError for any invalid input. No other error is thrown.
   */
  decodeAll(body: Uint8Array, onUnknown?: (code: number) => void): M[];
}

/** A fast path for some messages of a table, with the same results as their shapes. Returns undefined for other messages. */
interface FastPath<M> {
  read(wire: readonly unknown[]): M | undefined;
  write(message: M): readonly unknown[] | undefined;
}

export function defineMessages<const V extends Variants>(
  table: V,
  fastPath?: FastPath<UnionOf<V>>,
): Messages<UnionOf<V>> {
  const { byCode, byKind } = indexVariants(table);
  const writer = new TupleWriter();
  return {
    encode: (message) => writer.pack(fastPath?.write(message) ?? writeVariant(byKind, message as Tagged)),
    decodeAll(body, onUnknown) {
      const messages: UnionOf<V>[] = [];
      for (const value of readTuples(body)) {
        const code = codeOf(value);
        const layout = byCode.get(code);
        if (layout === undefined) onUnknown?.(code);
        else
          messages.push(
            fastPath?.read(value as unknown[]) ?? (readParts(layout, value as unknown[]) as UnionOf<V>),
          );
      }
      return messages;
    },
  };
}

/** The message type of a message table. */
export type MessageOf<T> = T extends Messages<infer M> ? M : never;

type Tagged = { readonly kind: string } & Readonly<Record<string, unknown>>;

/** A precomputed form of a tuple's shape, so that reading and writing need not inspect the shape. */
interface Layout {
  readonly keys: readonly string[];
  readonly fields: readonly Field<unknown>[];
  /** The index of the first field: 1 if the tuple starts with a code, otherwise 0. */
  readonly offset: number;
  readonly kind: string | undefined;
  readonly code: number;
  readonly Record: new () => Record<string, unknown>;
}

function layOut(shape: Shape, offset: number, kind?: string, code = 0): Layout {
  const keys = Object.keys(shape);
  for (const key of keys)
    invariant(
      !/^\d/.test(key) && key !== "kind" && key !== "__proto__",
      `${quote(key)} cannot name a part of a tuple`,
    );
  return {
    keys,
    fields: keys.map((key) => shape[key] as Field<unknown>),
    offset,
    kind,
    code,
    Record: plainObjects(),
  };
}

/**
 * Returns a new constructor of plain objects. With one per layout, the engine learns the size of that layout's records, which
 * makes filling them a fifth faster than filling `{}`.
 */
function plainObjects(): new () => Record<string, unknown> {
  function PlainObject(): void {}
  PlainObject.prototype = Object.prototype;
  return PlainObject as unknown as new () => Record<string, unknown>;
}

function readParts(layout: Layout, values: readonly unknown[]): Record<string, unknown> {
  const { keys, fields, offset } = layout;
  const record = new layout.Record();
  if (layout.kind !== undefined) record["kind"] = layout.kind;
  let index = 0;
  try {
    for (; index < keys.length; index += 1) {
      record[keys[index] as string] = (fields[index] as Field<unknown>).read(values[index + offset]);
    }
  } catch (error) {
    throw new MalformedError(
      `${layout.kind ?? "a tuple"}, ${keys[index]}: ${error instanceof RollcallError ? error.message : ""}`,
      { cause: error },
    );
  }
  return record;
}

function writeParts(
  layout: Layout,
  record: Readonly<Record<string, unknown>>,
  written: unknown[],
): unknown[] {
  const { keys, fields } = layout;
  for (let index = 0; index < keys.length; index += 1) {
    const part = (fields[index] as Field<unknown>).write(record[keys[index] as string]);
    if (part === OMITTED) continue;
    while (written.length < layout.offset + index) written.push(null);
    written.push(part);
  }
  return written;
}

function writeVariant(byKind: ReadonlyMap<string, Layout>, record: Tagged): unknown[] {
  const layout = byKind.get(record.kind);
  // Check first, so that the error string is not built for every message.
  if (layout === undefined) invariant(false, `${quote(record.kind)} is a kind of the message table`);
  return writeParts(layout, record, [layout.code]);
}

function codeOf(value: unknown): number {
  const code: unknown = Array.isArray(value) ? value[0] : undefined;
  if (typeof code === "number") return code;
  throw new MalformedError(`${quote(value)} instead of a tuple that starts with a code`);
}

function indexVariants(variants: Variants): {
  byCode: ReadonlyMap<number, Layout>;
  byKind: ReadonlyMap<string, Layout>;
} {
  const byCode = new Map<number, Layout>();
  const byKind = new Map<string, Layout>();
  for (const [kind, [code, shape]] of Object.entries(variants)) {
    invariant(!byCode.has(code), `the code ${code} stands for one kind`);
    const layout = layOut(shape, 1, kind, code);
    byCode.set(code, layout);
    byKind.set(kind, layout);
  }
  return { byCode, byKind };
}

/** A user's metadata. Copied when read, because it outlives its frame. */
export const value: Field<Value> = {
  read: (wire) => Value.metaOf(bytes.read(wire)),
  write: (held) => held.bytes,
};

/** A hybrid logical clock timestamp. */
export const stamp: Field<Stamp> = {
  read(wire) {
    if (isStamp(wire)) return wire;
    throw new MalformedError(`${quote(wire)} instead of a stamp`);
  },
  write: (held) => held,
};
