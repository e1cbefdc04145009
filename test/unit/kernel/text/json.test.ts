import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { readJson } from "../../../../src/kernel/text/json.ts";

describe("readJson", () => {
  test("readJson matches JSON.parse for any output of JSON.stringify", () => {
    const values = fc.oneof(
      fc.jsonValue({ maxDepth: 4 }),
      fc.double({ noNaN: true, noDefaultInfinity: true }),
    );
    fc.assert(
      fc.property(values, fc.constantFrom(undefined, 2), (value, indent) => {
        const text = JSON.stringify(value, null, indent);
        expect(readJson(text)).toEqual(JSON.parse(text));
      }),
      { numRuns: 2_000 },
    );
  });

  test("readJson accepts a float that is printed with any number of digits", () => {
    const floats = fc.double({ min: -1e308, max: 1e308, noNaN: true });
    fc.assert(
      fc.property(floats, fc.integer({ min: 0, max: 40 }), (value, digits) => {
        const text = value.toExponential(digits);
        expect(readJson(text)).toBe(Number(text));
      }),
      { numRuns: 2_000 },
    );
  });

  test("readJson reads an integer exactly or refuses it", () => {
    fc.assert(
      fc.property(fc.bigInt({ min: -(2n ** 70n), max: 2n ** 70n }), (whole) => {
        let read: unknown;
        try {
          read = readJson(`[${whole}]`);
        } catch (error) {
          expect(String(error)).toContain("[0] is a number that loses digits");
          return;
        }
        expect(String(read)).toBe(String(whole));
      }),
      { numRuns: 2_000 },
    );
  });

  test.each([
    ["an integer that would lose digits", '{"id":9007199254740993}', "id is a number that loses digits"],
    [
      "a nested integer that would lose digits",
      '{"a":[1,{"b cd":-1234567890123456789}]}',
      'a[1]["b cd"] is a number that loses digits',
    ],
    ["an amount of 25 digits", '{"sum":12345678901234567890123.45}', "sum is a number that loses digits"],
    ["an amount that would change by a cent", "90071992547409.93", "loses digits"],
    ["a long fraction", "0.1234567890123456789", "loses digits"],
    ["a fraction that would round up to 10", "9.99999999999999999", "loses digits"],
    ["a fraction of 1,000 digits", `0.${"3".repeat(1_000)}`, "loses digits"],
    ["a large integer with a fraction of zero", "9007199254740993.0", "loses digits"],
    ["a large integer with an exponent", "9.007199254740993e15", "loses digits"],
    ["a number that is too large", "1e400", "The value is a number that does not fit into a 64-bit float"],
    ["a negative number that is too large", "[-1e400]", "[0] is a number that does not fit"],
    ["a number that would round to zero", "[0,1e-400]", "[1] is a number that does not fit"],
    ["an integer of 1,000 digits", `{"x":${"9".repeat(1_000)}}`, "x is a number that does not fit"],
    ["a duplicate key", '{"a":{"b":1,"c":2,"b":3}}', "a.b appears twice"],
    ["a duplicate key written as an escape", '{"a":1,"\\u0061":1}', "a appears twice"],
    ["a duplicate __proto__ key", '{"__proto__":1,"__proto__":2}', "__proto__ appears twice"],
  ])("the strict JSON parser refuses %s, and reports its path", (_label, text, why) => {
    expect(() => readJson(text)).toThrow(why);
  });

  test.each([
    ["-0", -0],
    ["9007199254740992", 2 ** 53],
    ["0.10000000000000001", 0.1],
    ["19.990000000000000000000000", 19.99],
    ["0.1000000000000000055511151231257827021181583404541015625", 0.1],
    ["2.9802322387695312e-08", 2 ** -25],
    ["2.9802322387695313e-08", 2 ** -25],
    ["5.684341886080802E-14", 2 ** -44],
    ["9.9999999999999992e+22", 1e23],
    ["4.9E-324", Number.MIN_VALUE],
    ["0e-999", 0],
    ['[{"a":1},{"a":{"a":1}}]', [{ a: 1 }, { a: { a: 1 } }]],
    ['{"\\\\":"\\",\\"id\\":12345678901234567890"}', { "\\": '","id":12345678901234567890' }],
    ['{"a":"1","b":["a","a"]}', { a: "1", b: ["a", "a"] }],
  ])("the strict JSON parser accepts a valid edge case: %s", (text, value) => {
    expect(readJson(text)).toStrictEqual(value);
  });

  test("readJson accepts very deep nesting, leaving depth limits to the caller", () => {
    expect(() => readJson(`${'{"a":['.repeat(100_000)}1${"]}".repeat(100_000)}`)).not.toThrow();
  });
});
