import { expect, test } from "vitest";
import { pack } from "../../../src/kernel/msgpack.ts";
import { TupleWriter } from "../../../src/kernel/tuple-writer.ts";
import { anyTuples, EDGES, tupleOfSize } from "./tuples.ts";

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

test.each(EDGES)(
  "the tuple writer produces the same bytes as the MessagePack library (value size: %i)",
  (size) => {
    const tuple = tupleOfSize(size);
    expect(hex(new TupleWriter().pack(tuple))).toBe(hex(pack(tuple)));
  },
);

test("the custom MessagePack encoder matches the library's output across many writes", () => {
  const writer = new TupleWriter();
  const tuples = anyTuples(1_000);
  const written = tuples.map((one) => writer.pack(one));
  expect(new Set(written.map(({ buffer }) => buffer)).size).toBeGreaterThan(5);
  expect(written.map(hex)).toEqual(tuples.map((one) => hex(pack(one))));
});

test("a small message does not keep the buffer of a large one alive", () => {
  const writer = new TupleWriter();
  const large = writer.pack(new Array(1_000).fill("a".repeat(100)));
  expect(writer.pack(1).buffer === large.buffer).toBe(false);
});
