import { expect, test } from "vitest";
import { encodeState } from "../../../src/objects/host/activation/record.ts";
import { parseLine } from "../../../src/objects/states/line.ts";
import { readLines } from "../../../src/objects/states/read-lines.ts";
import { fromTaggedJson, toTaggedJson } from "../../../src/objects/states/tagged-json.ts";

const shared = { n: 1 };
const cycle: unknown[] = [new Map()];
cycle.push(cycle);
const deep = Array.from({ length: 199 }).reduce<unknown>((inner) => [inner], [new Date(0)]);

test("tagged JSON keeps every value type", () => {
  const values = [
    ...[undefined, null, "é\u2028", -0, Number.NaN, Number.NEGATIVE_INFINITY, 1e21, 5n, -(2n ** 90n)],
    ...[
      new Date(5),
      new Date(Number.NaN),
      new Date(8e15),
      /a\/"/giu,
      new Set([1, {}]),
      new Map([[[], undefined]]),
    ],
    ...[Uint8Array.of(1), Float64Array.of(0.5), new DataView(new ArrayBuffer(2)), new ArrayBuffer(3)],
    ...[Buffer.from("hi"), Buffer.alloc(0)],
    ...[Object(1n), Object("s"), Object.assign([], { 3: "x" }), Object.assign(Object.create(null), { a: 1 })],
    ...[
      Object.assign(new TypeError("no", { cause: shared }), { code: 7 }),
      new AggregateError([new Error("a")]),
    ],
    ...[
      { $date: "text" },
      { $object: { $ref: 1 } },
      { $gt: 5 },
      JSON.parse('{"__proto__":1}'),
      [shared, shared],
      cycle,
    ],
  ];
  for (const value of [...values, values, deep]) {
    const back = fromTaggedJson(JSON.parse(JSON.stringify(toTaggedJson(value))));
    expect(Buffer.from(encodeState(back).bytes)).toStrictEqual(Buffer.from(encodeState(value).bytes));
  }
  expect(fromTaggedJson({ $date: "1970-01-01 01:00:00.005+0100" })).toStrictEqual(new Date(5));
  expect(fromTaggedJson({ $bytes: "AQ==" })).toStrictEqual(Uint8Array.of(1));
  expect(toTaggedJson({ a: [1, "b"], at: new Date(0) })).toStrictEqual({
    a: [1, "b"],
    at: { $date: "1970-01-01T00:00:00.000Z" },
  });
});

test.each([
  ['{"key":"a","state":', "not valid JSON"],
  ['[{"key":"a","state":1}]', "must be one JSON object"],
  ['{"key":"a"}', '"state" is missing'],
  ['{"key":7,"state":1}', "key is a number"],
  ['{"key":"a","state":1,"alarm":5}', 'Unknown field "alarm"'],
  ['{"key":"a","state":1,"alarmMs":"soon"}', "alarmMs is"],
  ['{"key":"a","state":1,"version":3}', "only know version 2"],
  ['{"key":"a","state":12345678901234567890}', "loses digits"],
  ['{"key":"a","state":{"$date":"1/2/2024"}}', "$date is"],
  ['{"key":"a","state":{"$date":"2030-02-30T00:00:00Z"}}', "$date is"],
  ['{"key":"a","state":{"$bytes":"!"}}', "$bytes is"],
  ['{"key":"a","state":{"$ref":1}}', "$ref is"],
  ['{"key":"a","state":1,"answers":"AAAA"}', "answers is"],
])("the line %s is refused", (line, problem) => {
  expect(() => parseLine(line, { type: "list", isStored: true, version: 2 })).toThrow(problem);
});

test("lines are read as editors and Windows save them", async () => {
  const linesOf = async (bytes: Buffer): Promise<string[]> => {
    const blocks = (async function* () {
      for (let at = 0; at < bytes.length; at += 3) yield bytes.subarray(at, at + 3);
    })();
    const lines: string[] = [];
    for await (const { number, text } of readLines(blocks)) lines.push(`${number} ${text}`);
    return lines;
  };
  for (const end of ["\n", "\r\n", "\r"])
    for (const start of ["", "\ufeff"]) {
      const text = start + ['"é😀"', " ", "{}"].join(end);
      const wide = Buffer.from(text, "utf16le");
      for (const bytes of [Buffer.from(text), wide, Buffer.from(wide).swap16()])
        expect(await linesOf(bytes)).toStrictEqual(['1 "é😀"', "3 {}"]);
    }
  await expect(linesOf(Buffer.from('{}\n"é"', "latin1"))).rejects.toThrow("Line 2: It is not valid UTF-8");
});
