import { expect, test } from "vitest";
import { pack } from "../../../src/kernel/msgpack.ts";
import { TupleWriter } from "../../../src/wire/tuple-writer.ts";
import { anyTuples, EDGES, tupleOfSize } from "./tuples.ts";

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

test.each(EDGES)(
  "a number, text, list or array of bytes of %i is written as the library writes it",
  (size) => {
    const tuple = tupleOfSize(size);
    expect(hex(new TupleWriter().pack(tuple))).toBe(hex(pack(tuple)));
  },
);

test("any tuple is written as the library writes it, and later ones do not change it", () => {
  const writer = new TupleWriter();
  const tuples = anyTuples(1_000);
  const written = tuples.map((one) => writer.pack(one));
  expect(new Set(written.map(({ buffer }) => buffer)).size).toBeGreaterThan(5);
  expect(written.map(hex)).toEqual(tuples.map((one) => hex(pack(one))));
});
