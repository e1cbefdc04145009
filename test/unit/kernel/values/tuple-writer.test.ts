import { expect, test } from "vitest";
import { TupleWriter } from "../../../../src/kernel/values/tuple-writer.ts";
import { anyTuples, EDGES, library, tupleOfSize } from "./tuples.ts";

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

test.each(EDGES)(
  "the tuple writer produces the same bytes as the MessagePack library (value size: %i)",
  (size) => {
    const tuple = tupleOfSize(size);
    expect(hex(new TupleWriter().pack(tuple))).toBe(hex(library.pack(tuple)));
  },
);

test("the custom MessagePack encoder matches the library's output across many writes", () => {
  const writer = new TupleWriter();
  const tuples = anyTuples(1_000);
  const written = tuples.map((one) => writer.pack(one));
  expect(new Set(written.map(({ buffer }) => buffer)).size).toBeGreaterThan(5);
  expect(written.map(hex)).toEqual(tuples.map((one) => hex(library.pack(one))));
});

test("a small message does not keep the buffer of a large one alive", () => {
  const writer = new TupleWriter();
  const large = writer.pack(new Array(1_000).fill("a".repeat(100)));
  expect(writer.pack(1).buffer === large.buffer).toBe(false);
});

test("short texts of every UTF-8 width have the same bytes as in the MessagePack library", () => {
  const texts = [0x7f, 0x80, 0x7ff, 0x800, 0xd7ff, 0xe000, 0xffff, 0x1_0000].flatMap((code) =>
    Array.from({ length: 50 }, (_, count) => `é-${String.fromCodePoint(code).repeat(count)}`),
  );
  expect(hex(new TupleWriter().pack(texts))).toBe(hex(library.pack(texts)));
});

test("a byte array that overstates its length is refused, instead of sending stale bytes", () => {
  const bytes = Object.defineProperty(new Uint8Array(1), "length", { value: 100 });
  expect(() => new TupleWriter().pack(bytes)).toThrow(TypeError);
});
