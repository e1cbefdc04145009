import { deepStrictEqual } from "node:assert";
import fc from "fast-check";
import { expect, test } from "vitest";
import { MalformedError } from "../../../../src/kernel/errors/malformed.ts";
import { pack, skipValue, unpack } from "../../../../src/kernel/values/msgpack.ts";
import { readTuples } from "../../../../src/kernel/values/tuple-reader.ts";
import { anyTuples, EDGES, library, tupleOfSize } from "./tuples.ts";

test.each(EDGES)("tuple reader decodes a number, string, list or byte array of size %i", (size) => {
  deepStrictEqual(readTuples(pack(tupleOfSize(size))), [tupleOfSize(size)]);
});

test("tuple reader decodes any sequence of tuples like the MessagePack library", () => {
  const packed = [...anyTuples(1_000), [{ of: ["a newer version"] }, 1n << 60n]].map(pack);
  const amidOthers = Buffer.concat([Uint8Array.of(0xc1), ...packed, Uint8Array.of(0xc1)]).subarray(1, -1);
  deepStrictEqual(readTuples(amidOthers), packed.map(unpack));
});

test("only messages share their empty lists and undefined metadata", () => {
  const items = [[], ...[0, 1, 256].map((tail) => Uint8Array.of(0xd4, tail >> 8, tail))];
  const bytes = pack(items);
  const sharedBy = (read: () => unknown) => {
    const [first, second] = [read(), read()] as [unknown[], unknown[]];
    expect(first).toStrictEqual(items);
    return first.map((item, index) => item === second[index]);
  };
  expect(sharedBy(() => readTuples(bytes)[0])).toEqual([true, true, false, false]);
  expect(sharedBy(() => unpack(bytes))).toEqual([false, false, false, false]);
});

test("tuple reader refuses a truncated tuple, even if the underlying buffer holds the missing bytes", () => {
  const packed = pack([1, 300, 70_000, 0.5, -200, "short", "é", "long".repeat(9), ...tupleOfSize(16)]);
  for (let end = 1; end < packed.length; end += 1)
    expect(() => readTuples(packed.subarray(0, end)), `${end} bytes`).toThrow(MalformedError);
});

test("tuple reader refuses lists that declare more items than there are bytes", () => {
  const headers = Buffer.alloc(65_538, Uint8Array.of(0xdc, 0xff, 0xff));
  expect(() => readTuples(headers)).toThrow("truncated");
});

test("tuple reader throws only MalformedError on arbitrary bytes", () => {
  const outcomes = fc.sample(fc.uint8Array({ maxLength: 40 }), { numRuns: 5_000, seed: 1 }).map((bytes) => {
    try {
      return readTuples(bytes).constructor;
    } catch (error) {
      return (error as Error).constructor;
    }
  });
  expect(new Set(outcomes)).toEqual(new Set([Array, MalformedError]));
});

test("the custom MessagePack decoder agrees with the MessagePack library on valid and corrupted input", () => {
  const skip = (bytes: Uint8Array) => {
    if (skipValue(bytes, 0) !== bytes.length) throw new MalformedError("bytes after the end of a value");
    // The library also refuses some keys.
    try {
      return library.unpack(bytes);
    } catch {
      return MalformedError;
    }
  };
  const outcome = (read: typeof unpack, bytes: Uint8Array): unknown => {
    try {
      return read(bytes);
    } catch (error) {
      return (error as Error).constructor;
    }
  };
  for (const bytes of anyTuples(1_000).map(pack)) deepStrictEqual(unpack(bytes), library.unpack(bytes));
  const packed = pack({ id: [1, -2, undefined, 0.5], at: { n: null } });
  for (let index = 0; index < packed.length; index += 1)
    for (const byte of [0x00, 0x80, 0x90, 0xa0, 0xc0, 0xc1, 0xd4, 0xd6]) {
      const changed = new Uint8Array(packed).fill(byte, index, index + 1);
      const isRefused = (read: typeof unpack) => outcome(read, changed) === MalformedError;
      expect(isRefused(unpack), `byte ${index} is ${byte}`).toBe(isRefused(skip));
    }
});

test("a decoded key __proto__ does not change the object's prototype", () => {
  const bytes = Uint8Array.of(0x81, 0xa9, ...Buffer.from("__proto__"), 0x80);
  for (const value of [unpack(bytes), unpack(bytes)])
    expect(Object.getPrototypeOf(value)).toBe(Object.prototype);
});
