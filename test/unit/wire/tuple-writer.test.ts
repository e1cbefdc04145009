import fc from "fast-check";
import { expect, test } from "vitest";
import { pack } from "../../../src/kernel/msgpack.ts";
import { TupleWriter } from "../../../src/wire/tuple-writer.ts";

const EDGES = [0, 1, 15, 16, 31, 32, 127, 128, 255, 256, 65_535, 65_536];
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

test.each(EDGES)(
  "a number, text, list or array of bytes of %i is written as the library writes it",
  (size) => {
    const tuple = [
      size,
      "a".repeat(size),
      `${"a".repeat(size)}é`,
      new Uint8Array(size).fill(7),
      new Array(size).fill(null),
    ];
    expect(hex(new TupleWriter().pack(tuple))).toBe(hex(pack(tuple)));
  },
);

test("any tuple is written as the library writes it, and later ones do not change it", () => {
  const { tuple } = fc.letrec<{ tuple: unknown[] }>((tie) => ({
    tuple: fc.array(
      fc.oneof(
        { maxDepth: 3 },
        fc.constantFrom(null, undefined, true, false, -0, 2 ** 32 - 1, 2 ** 32),
        fc.integer(),
        fc.double(),
        fc.string({ maxLength: 40, size: "max" }),
        fc.string({ unit: "binary" }),
        fc.uint8Array({ maxLength: 300, size: "max" }),
        tie("tuple"),
      ),
    ),
  }));
  const writer = new TupleWriter();
  const tuples = fc.sample(tuple, { numRuns: 1_000, seed: 1 });
  const written = tuples.map((one) => writer.pack(one));
  expect(new Set(written.map(({ buffer }) => buffer)).size).toBeGreaterThan(5);
  expect(written.map(hex)).toEqual(tuples.map((one) => hex(pack(one))));
});
