import fc from "fast-check";

/** Sizes at which MessagePack switches to another format. */
export const EDGES = [0, 1, 15, 16, 31, 32, 127, 128, 255, 256, 65_535, 65_536];

export function tupleOfSize(size: number): unknown[] {
  return [
    size,
    "a".repeat(size),
    `${"a".repeat(size)}é`,
    new Uint8Array(size).fill(7),
    new Array(size).fill(null),
  ];
}

export function anyTuples(count: number): unknown[][] {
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
  return fc.sample(tuple, { numRuns: count, seed: 1 });
}
