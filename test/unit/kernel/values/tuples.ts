import fc from "fast-check";
import { Packr } from "msgpackr";

/** The reference for our own writer and reader. */
export const library = new Packr({ useRecords: false, variableMapSize: true });

/** Sizes at which MessagePack switches to another format, or the writer to another method. */
export const EDGES = [0, 1, 15, 16, 31, 32, 127, 128, 255, 256, 4_096, 4_097, 65_535, 65_536];

export function tupleOfSize(size: number): unknown[] {
  return [
    size,
    "a".repeat(size),
    `${"a".repeat(size)}é`,
    new Uint8Array(size).fill(7),
    new Array(size).fill(null),
  ];
}

/** Many of these keys differ only in the middle. */
const anyKey = fc.oneof(fc.stringMatching(/^a[bcé]{0,2}z$/), fc.stringMatching(/^[a-z]{0,33}$/));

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
        fc.constantFrom(-1, -32, -33, -128, -129, -32_768, -32_769, -(2 ** 31), -(2 ** 31) - 1),
        fc.bigInt({ min: -(2n ** 63n), max: 2n ** 64n - 1n }),
        tie("tuple"),
        fc.dictionary(anyKey, fc.oneof({ maxDepth: 1 }, fc.integer(), tie("tuple")), {
          maxKeys: 17,
          noNullPrototype: true,
        }),
      ),
    ),
  }));
  return fc.sample(tuple, { numRuns: count, seed: 1 });
}
