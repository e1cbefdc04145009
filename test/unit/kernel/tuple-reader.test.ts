import fc from "fast-check";
import { expect, test } from "vitest";
import { MalformedError } from "../../../src/kernel/malformed.ts";
import { pack, unpack } from "../../../src/kernel/msgpack.ts";
import { readTuples } from "../../../src/kernel/tuple-reader.ts";
import { anyTuples, EDGES, tupleOfSize } from "./tuples.ts";

test.each(EDGES)("tuple reader decodes a number, string, list or byte array of size %i", (size) => {
  expect(readTuples(pack(tupleOfSize(size)))).toEqual([tupleOfSize(size)]);
});

test("tuple reader decodes any sequence of tuples like the MessagePack library", () => {
  const packed = [...anyTuples(1_000), [{ of: ["a newer version"] }, 1n << 60n]].map(pack);
  const amidOthers = Buffer.concat([Uint8Array.of(0xc1), ...packed, Uint8Array.of(0xc1)]).subarray(1, -1);
  expect(readTuples(amidOthers)).toStrictEqual(packed.map(unpack));
});

test("tuple reader refuses a truncated tuple, even if the rest follows in memory", () => {
  const packed = pack([1, 300, 70_000, 0.5, -200, "short", "é", "long".repeat(9), ...tupleOfSize(16)]);
  for (let end = 1; end < packed.length; end += 1)
    expect(() => readTuples(packed.subarray(0, end)), `${end} bytes`).toThrow(MalformedError);
});

test("tuple reader refuses lists that declare more items than there are bytes", () => {
  const headers = Buffer.alloc(65_538, Uint8Array.of(0xdc, 0xff, 0xff));
  expect(() => readTuples(headers)).toThrow("truncated");
});

test("tuple reader decodes arbitrary bytes or refuses them as malformed", () => {
  const outcomes = fc.sample(fc.uint8Array(), { numRuns: 5_000, seed: 1 }).map((bytes) => {
    try {
      return readTuples(bytes).constructor;
    } catch (error) {
      return (error as Error).constructor;
    }
  });
  expect(new Set(outcomes)).toEqual(new Set([Array, MalformedError]));
});
