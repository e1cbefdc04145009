import { isDeepStrictEqual } from "node:util";
import { describe, expect, test } from "vitest";
import { JsonParser } from "../../../../src/features/objects/states/json-parser.ts";
import { ByteWriter, GRAPH_PREFIX, PackedReader } from "../../../../src/features/objects/states/packed.ts";
import { readState } from "../../../../src/features/objects/states/state-from-json.ts";
import { writeState } from "../../../../src/features/objects/states/state-to-json.ts";
import { MalformedError } from "../../../../src/kernel/errors/malformed.ts";
import { readRecentText } from "../../../../src/kernel/values/decoded-text-cache.ts";
import { pack, unpack } from "../../../../src/kernel/values/msgpack.ts";
import { readTuples } from "../../../../src/kernel/values/tuple-reader.ts";
import { TupleWriter } from "../../../../src/kernel/values/tuple-writer.ts";
import { Envelope, Value } from "../../../../src/kernel/values/value.ts";
import { viewBytes } from "../../../../src/kernel/values/value-bytes.ts";
import { readText } from "../../../../src/kernel/values/value-text.ts";
import { MAX_DEPTH, MAX_HOLES } from "../../../../src/kernel/values/value-walk.ts";
import { mutablePayload, ownMessage, payloadOf, readPayload } from "../../../../src/wire/payload.ts";
import { FLAT_KINDS, KINDS, range } from "../../sized-values.ts";
import { library } from "./tuples.ts";

// A fault at one exact length escapes random values, so these tests try every length.

const encode = (input: unknown): Value => Value.encode(input, { name: "", bytes: 2 ** 24 }, "value");
const isSame = (a: Uint8Array, b: Uint8Array): boolean => Buffer.compare(a, b) === 0;
const writer = new TupleWriter();

/** Returns the bytes between two others, as in a frame. */
function framed(bytes: Uint8Array): Uint8Array {
  return Buffer.concat([Uint8Array.of(0xc4), bytes, Uint8Array.of(0xa1)]);
}

function exportAndImport(bytes: Uint8Array): Uint8Array {
  const json = new ByteWriter();
  json.ascii('{"":');
  Array.from(writeState(bytes, json));
  json.ascii("}");
  const [line] = new JsonParser().read(json.view(), true);
  const steps = readState(line as Buffer, 2);
  for (let step = steps.next(); ; step = steps.next()) if (step.done) return step.value;
}

type Checks = Readonly<Record<string, (input: unknown, value: Value) => boolean>>;

const survives = (input: unknown, { bytes } = encode(input)): boolean =>
  isDeepStrictEqual(ownMessage(readPayload(framed(bytes), 1, 1 + bytes.length)), input);

const WHOLE: Checks = {
  "remote message": survives,
  "JSON export": (_, { bytes }) => isSame(exportAndImport(bytes), bytes),
};

const WHOLE_AND_NESTED: Checks = {
  "remote message": survives,
  nested: (input) => survives({ list: [input, "after"] }),
};

const ALL: Checks = {
  ...WHOLE,
  ...WHOLE_AND_NESTED,
  "local message": (input, value) => isDeepStrictEqual(ownMessage(payloadOf(value)), input),
  "mutable copy": (input, value) => isDeepStrictEqual(mutablePayload(value).content, input),
  metadata: (input, { bytes }) => isDeepStrictEqual(Value.metaOf(bytes).get(), input),
  "in a graph": (input) => survives(new Map([[1, [input, "after"]]])),
  // An envelope bypasses the fast path for strings and byte arrays.
  "flat encoder": (input, { bytes }) => isSame(encode(new Envelope(input)).bytes, bytes),
  "tuple codec": (_, { bytes }) => {
    if (bytes[0] === GRAPH_PREFIX) return true;
    const tree = unpack(bytes);
    return isDeepStrictEqual(readTuples(bytes), [tree]) && isSame(writer.pack(tree), pack(tree));
  },
};

/** Returns each check that fails, with its size. */
function sweep<T>(sizes: readonly T[], make: (size: T) => unknown, checks = ALL): string[] {
  return sizes.flatMap((size) => {
    const input = make(size);
    const value = encode(input);
    return Object.entries(checks).flatMap(([name, holds]) => (holds(input, value) ? [] : `${name}: ${size}`));
  });
}

describe("the codec keeps a value", () => {
  test.each(Object.entries(KINDS))("at every length up to 600: %s", (kind, make) => {
    // A graph decodes its root like any other node, so nesting these would only double their cost.
    const checks = ["Map", "Set", "boxed string"].includes(kind) ? { survives } : WHOLE_AND_NESTED;
    expect(sweep(range(0, 600), make, checks)).toEqual([]);
    // The other paths share that decoder. Their own limits are at most 64 items, or 256 and 512 bytes.
    const longer = kind in FLAT_KINDS ? [...range(250, 257), ...range(504, 513)] : [];
    const isGraph = encode(make(1)).bytes[0] === GRAPH_PREFIX;
    expect(sweep(isGraph ? [...range(0, 16), 31, 32, 255, 256] : [...range(0, 66), ...longer], make)).toEqual(
      [],
    );
  });

  // The writer's largest inline part, the library's first buffer, one and two slabs, and the first 32-bit length. A size is reached
  // by the content alone, or with its header.
  const lengths = [4_096, 8_192, 16_384, 32_768, 65_536].flatMap((size) => [
    size - 3,
    size - 2,
    size - 1,
    size,
    size + 1,
  ]);
  test.each(Object.entries(FLAT_KINDS))("around each larger size constant: %s", (kind, make) => {
    const checks = /^(ASCII text|Buffer|Uint8Array)$/.test(kind) ? ALL : WHOLE_AND_NESTED;
    const unitBytes = /three-byte/.test(kind) ? 3 : /surrogate|Int16/.test(kind) ? 2 : 1;
    expect(sweep([...new Set(lengths.map((bytes) => Math.ceil(bytes / unitBytes)))], make, checks)).toEqual(
      [],
    );
  });

  test.each([
    ["array of small numbers", 0xffff],
    ["sparse array", MAX_HOLES - 1],
  ] as const)("at the largest size constant: %s", (kind, length) => {
    expect(sweep([length, length + 1], KINDS[kind], WHOLE)).toEqual([]);
  });

  test("with more keys than a 16-bit header can count", () => {
    expect(survives(KINDS.object(0x1_0000))).toBe(true);
  });

  test("around each power of two: numbers, bigints and dates", () => {
    const bigints = range(0, 65)
      .flatMap((bits) => [-1n, 0n, 1n].map((step) => 2n ** BigInt(bits) + step))
      .flatMap((value) => [value, -value]);
    const numbers = bigints.flatMap((value) => [Number(value), Number(value) + 0.5]);
    const dates = bigints.map((value) => new Date(Number(value))).filter((date) => !Number.isNaN(+date));
    const special = [-0, Number.NaN, Number.MIN_VALUE, Number.MAX_VALUE, Number.NEGATIVE_INFINITY];
    expect([...bigints, ...numbers, ...dates, ...special].filter((value) => !survives(value))).toEqual([]);
    expect(sweep([bigints, numbers, dates, special], (list) => list)).toEqual([]);
  });

  test("with every 16-bit character, in short and long texts", () => {
    const texts = (page: number) => {
      const text = String.fromCharCode(...range(256 * page, 256 * page + 255)).toWellFormed();
      return [text, ...range(0, 31).map((index) => text.slice(8 * index, 8 * index + 8))];
    };
    expect(sweep(range(0, 255), texts, WHOLE)).toEqual([]);
  });

  test.each([Buffer.of(1), new Date(0)])("up to the greatest depth: %o", (leaf) => {
    const nested = (depth: number): unknown => (depth === 0 ? leaf : [nested(depth - 1)]);
    expect(sweep([...range(0, 20), MAX_DEPTH - 1, MAX_DEPTH], nested, WHOLE)).toEqual([]);
  });
});

describe("a shortcut agrees with the general path", () => {
  const outcome = (read: () => unknown): unknown => {
    try {
      return read();
    } catch (error) {
      if (error instanceof MalformedError) return MalformedError;
      throw error;
    }
  };

  test("text and bytes read in place, for every first byte and length", () => {
    const wrong: string[] = [];
    let accepted = 0;
    const frame = Buffer.alloc(310);
    for (const token of range(0, 255))
      for (const length of range(0, 300))
        for (const lengthBytes of [1, 2, 4]) {
          frame.fill(0x61)[1] = token;
          frame.writeUIntBE(Math.max(0, length - 1 - lengthBytes) % 256 ** lengthBytes, 2, lengthBytes);
          const flat = readText(frame, 1, 1 + length) ?? viewBytes(frame, 1, 1 + length);
          if (flat === undefined) continue;
          accepted += 1;
          const general = outcome(() => unpack(frame.subarray(1, 1 + length)));
          if (!isDeepStrictEqual(typeof flat === "string" ? flat : new Uint8Array(flat), general))
            wrong.push(`0x${token.toString(16)}: ${length}`);
        }
    expect(wrong).toEqual([]);
    expect(accepted).toBeGreaterThan(1_000);
  });

  test("the tuple reader and the packed reader, for every first byte", () => {
    const tails = [0, 1, 2, 4, 8].flatMap((length) => [0, 1].map((byte) => new Array(length).fill(byte)));
    const wrong = range(0, 255)
      .flatMap((token) => tails.map((tail) => Uint8Array.of(token, ...tail)))
      .filter((bytes) => {
        const general = outcome(() => unpack(bytes));
        if (general === MalformedError) return false;
        const read = [library.unpack(new Uint8Array(bytes)), new PackedReader(bytes).value()];
        return !read.every((value) => isDeepStrictEqual(value, general));
      });
    expect(wrong).toEqual([]);
  });

  test("the tuple writer, wherever its buffer ends", () => {
    const tuple = [0.5, 1n, -70_000, "a".repeat(48), "€".repeat(20), new Uint8Array(70), undefined];
    const wrong = range(3_700, 4_096).filter((length) => {
      const message = [...[4_096, 4_096, 4_096, length, 60].map(KINDS["ASCII text"]), tuple];
      return !isSame(new TupleWriter().pack(message), library.pack(message));
    });
    expect(wrong).toEqual([]);
  });

  test("the text cache, at every length", () => {
    // "Aa" and "BB" have the same hash.
    const texts = range(0, 300).flatMap((length) =>
      ["Aa", "Aa", "BB", "é"].map((end) => end.padStart(length)),
    );
    const read = (text: string) => readRecentText(framed(Buffer.from(text)), 1, 1 + Buffer.byteLength(text));
    expect(texts.map(read)).toEqual(texts);
  });
});
