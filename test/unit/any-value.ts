import fc from "fast-check";
import { Value } from "../../src/kernel/values/value.ts";
import { KINDS } from "./sized-values.ts";

const limit = { name: "messageBytes", bytes: 512 * 1024 };

export function encode(input: unknown): Value {
  return Value.encode(input, limit, "message");
}

/** `fc.anything` alone makes nothing longer than ten items, which is below every size constant of the codec. */
const longValue = fc
  .tuple(fc.constantFrom(...Object.values(KINDS)), fc.oneof(fc.nat(70), fc.nat(600)))
  .map(([make, length]): unknown => make(length));

/** Invalid dates are left out, because `isDeepStrictEqual` finds two of them different. */
const nestedValue = fc.anything({
  withBigInt: true,
  withBoxedValues: true,
  withMap: true,
  withNullPrototype: true,
  withObjectString: true,
  withSet: true,
  withSparseArray: true,
  withTypedArray: true,
  key: fc.oneof(
    fc.string({ unit: "binary" }),
    fc.constantFrom("__proto__", "constructor", "toJSON", "hasOwnProperty", "", "7"),
  ),
  values: [
    longValue,
    fc.boolean(),
    fc.integer(),
    fc.double(),
    fc.bigInt(),
    fc.bigInt({ min: -(2n ** 70n), max: 2n ** 70n }),
    fc.string({ unit: "binary" }),
    fc.constantFrom(null, undefined, -0, Number.NaN, 2 ** 53, -(2 ** 31), 2 ** 32, "__proto__"),
    fc.date({ noInvalidDate: true }),
    fc.uint8Array(),
    fc.uint8Array().map((bytes) => Buffer.from(bytes)),
    fc.constantFrom(/a(b)*/giu, /^$/),
  ],
});

/** Values of all kinds. */
export const anyValue = fc.oneof({ weight: 3, arbitrary: nestedValue }, { weight: 1, arbitrary: longValue });
