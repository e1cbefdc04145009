import { isDeepStrictEqual } from "node:util";
import { expect, test } from "vitest";
import { pack, unpack } from "../../../../src/kernel/values/msgpack.ts";
import { Value } from "../../../../src/kernel/values/value.ts";
import { ownMessage, readPayload } from "../../../../src/wire/payload.ts";

const LENGTHS = [0, 1, 255, 256, 65_535, 65_536];

const encode = (input: unknown, bytes = 1e6): Value => Value.encode(input, { name: "test", bytes }, "value");
/** Returns a slice of a larger Buffer, filled with the MessagePack type bytes for binary data. */
const bufferOf = (length: number): Buffer =>
  Buffer.alloc(length + 8, Buffer.of(0xc4, 0xc5, 0xc6, 0)).subarray(3, 3 + length);

const SHAPES: Record<string, (bytes: Uint8Array) => unknown> = {
  alone: (bytes) => bytes,
  "nested in plain objects": (bytes) => ({
    z: [0xc5, bytes, Uint8Array.of(0xc5)],
    1: Buffer.of(0xc4),
    a: Buffer.alloc(300),
  }),
  "in a Map and a Set": (bytes) => new Map([[bytes, new Set([Buffer.of(1), Uint8Array.of(1)])]]),
  "as the cause of an error": (bytes) => [new Error("failed", { cause: bytes })],
  "shared in a cycle": (bytes) => {
    const cycle: unknown[] = [bytes, bytes];
    cycle.push(cycle);
    return cycle;
  },
};

function byteArraysIn(value: unknown, seen = new Set<unknown>()): Uint8Array[] {
  if (typeof value !== "object" || value === null || seen.has(value)) return [];
  seen.add(value);
  if (value instanceof Uint8Array) return [value];
  if (value instanceof Error) return byteArraysIn(value.cause, seen);
  const parts = value instanceof Map || value instanceof Set ? [...value] : Object.values(value);
  return parts.flatMap((part) => byteArraysIn(part, seen));
}

test.each(Object.entries(SHAPES))(
  "a decoded Buffer or Uint8Array keeps its class and owns its memory (shape: %s)",
  (_, shape) => {
    for (const bytes of LENGTHS.flatMap((length) => [bufferOf(length), new Uint8Array(bufferOf(length))])) {
      const sent = shape(bytes);
      const frame = Buffer.concat([Buffer.of(0xc5, 0xc4), encode(sent).bytes, Buffer.of(0)]);
      const value = Value.fromBytes(frame.subarray(2, -1));
      const copies = [value.get(), value.mutableCopy(), ownMessage(readPayload(frame, 2, frame.length - 1))];
      for (const copy of copies) {
        const arrived = byteArraysIn(copy);
        expect(isDeepStrictEqual(arrived, byteArraysIn(sent)), `${bytes.length} bytes`).toBe(true);
        expect(arrived.map(({ buffer }) => buffer.byteLength)).toEqual(arrived.map(({ length }) => length));
        // An unchanged state must have the same bytes, or every call would save it.
        expect(Buffer.compare(encode(copy).bytes, value.bytes)).toBe(0);
      }
    }
  },
);

test("Buffers are encoded in a way that earlier releases can read", () => {
  const tree = [Buffer.of(1), Uint8Array.of(2), bufferOf(256)];
  expect([...encode(tree).bytes.subarray(0, 13)]).toEqual([
    0x93, 0xc5, 0, 1, 1, 0xc4, 1, 2, 0xc6, 0, 0, 1, 0,
  ]);
  expect(unpack(encode(new Set([Buffer.of(1)])).bytes.subarray(1))).toEqual([
    [5, [1]],
    [9, 1, Uint8Array.of(1), true],
  ]);
});

test("byte arrays from earlier releases decode as plain Uint8Arrays", () => {
  for (const length of LENGTHS) {
    const [bytes] = Value.fromBytes(pack([bufferOf(length)])).get() as unknown[];
    expect(bytes instanceof Uint8Array && !Buffer.isBuffer(bytes)).toBe(true);
  }
});

test("a Buffer counts against a size limit exactly like a Uint8Array", () => {
  const shapes = [
    (bytes: Uint8Array) => bytes,
    (a: Uint8Array) => [{ a }, {}],
    (a: Uint8Array) => new Set([a]),
  ];
  for (const shape of shapes)
    for (const length of LENGTHS) {
      const limit = encode(shape(new Uint8Array(length))).bytes.length;
      expect(() => encode(shape(bufferOf(length)), limit)).not.toThrow();
      expect(() => encode(shape(bufferOf(length)), limit - 1)).toThrow("too large");
    }
});

test("changing metadata from a Uint8Array to a Buffer counts as a change", () => {
  expect(encode({ a: Uint8Array.of(1) }).equals(encode({ a: Buffer.of(1) }))).toBe(false);
  expect(encode({ a: Buffer.of(1), b: 2 }).equals(encode({ b: 2, a: Buffer.of(1) }))).toBe(true);
});

test("a value with large parts holds no spare memory", () => {
  const sent = [bufferOf(50_000), "é".repeat(5_000), "a".repeat(5_000), "a".repeat(300)];
  const value = encode(sent);
  expect(value.bytes.buffer.byteLength).toBe(value.bytes.length);
  expect(isDeepStrictEqual(value.get(), sent)).toBe(true);
});

test("a detached byte array is refused, not sent as an empty one", () => {
  const bytes = new Uint8Array(5_000);
  const detaching = {
    bytes,
    get later() {
      return structuredClone(1, { transfer: [bytes.buffer] });
    },
  };
  for (const input of [detaching, bytes, { bytes }]) expect(() => encode(input)).toThrow("detached");
});

test("a getter beside a long Buffer cannot exceed the size limit", () => {
  const texts = ["", "a".repeat(50_000)];
  const input = {
    bytes: bufferOf(70_000),
    get text() {
      return texts.shift();
    },
  };
  expect(() => encode(input, 100_000)).toThrow("too large");
});

test("a getter or proxy may encode another value", () => {
  const input = {
    before: 1,
    get inner() {
      return encode([2]).get();
    },
  };
  expect(encode([input, 3]).get()).toEqual([{ before: 1, inner: [2] }, 3]);
  const proxy = new Proxy(Uint8Array.of(1, 2), {
    get: (bytes, key) => encode("a") && Reflect.get(bytes, key),
  });
  expect(encode(proxy).get()).toEqual(Uint8Array.of(1, 2));
});
