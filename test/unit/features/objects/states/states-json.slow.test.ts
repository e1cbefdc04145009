import { gzipSync } from "node:zlib";
import fc from "fast-check";
import { expect, test } from "vitest";
import { indentJson } from "../../../../../src/cli/indent-json.ts";
import {
  encodeState,
  MAX_STATE_BYTES,
  packState,
  unpackState,
} from "../../../../../src/features/objects/host/activation/record.ts";
import { formatLine } from "../../../../../src/features/objects/states/line.ts";
import { type Line, readLines } from "../../../../../src/features/objects/states/read-lines.ts";
import { runSteps } from "../../../../../src/features/objects/states/steps.ts";
import { realClock } from "../../../../../src/kernel/time/real-clock.ts";

let turns = 0;
const endOfTurn = (run: () => void): void => {
  turns += 1;
  run();
};
const pace = { clock: { ...realClock, endOfTurn } };

/** Returns how many event loop turns pass while `work` runs. */
async function turnsOf(work: () => Promise<unknown>): Promise<number> {
  const before = turns;
  await work();
  return turns - before;
}

async function read(input: string | Buffer, blockBytes = Number.POSITIVE_INFINITY): Promise<Line[]> {
  const bytes = Buffer.from(input);
  const blocks = (async function* () {
    for (let at = 0; at < bytes.length; at += blockBytes) yield bytes.subarray(at, at + blockBytes);
  })();
  const lines: Line[] = [];
  const target = { type: "list", anyType: false, isStored: true, version: 2 };
  for await (const line of readLines(blocks, target, pace)) lines.push(line);
  return lines;
}

const lineOfBytes = (bytes: Uint8Array): Promise<string> =>
  runSteps(
    formatLine("list", "k", { version: 1, alarmMs: undefined, state: packState(bytes, undefined).bytes }),
    pace,
  );
const lineOf = (value: unknown): Promise<string> => lineOfBytes(encodeState(value).bytes);

async function expectState(text: string, value: unknown, blockBytes?: number): Promise<void> {
  const [line] = await read(text, blockBytes);
  const hexOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");
  expect(hexOf(unpackState((line as Line).record.state).state)).toBe(hexOf(encodeState(value).bytes));
}

const shared = { n: 1 };
const cycle: unknown[] = [new Map()];
cycle.push(cycle);
const deep = Array.from({ length: 199 }).reduce<unknown>((inner) => [inner], [new Date(0)]);

test("every supported value type survives export to JSON and import", async () => {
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
    ...[[Buffer.alloc(300), Uint8Array.of(1)], [{}, Buffer.alloc(70_000)], { toString: 1 }],
  ];
  for (const value of [...values, values, deep]) await expectState(await lineOf(value), value);
  await expectState('{"key":"k","state":{"$date":"1970-01-01 01:00:00.005+0100"}}', new Date(5));
  expect(await lineOf({ a: [1, "é"], at: new Date(0) })).toBe(
    '{"key":"k","version":1,"state":{"a":[1,"\\u00e9"],"at":{"$date":"1970-01-01T00:00:00.000Z"}},"type":"list"}\n',
  );
  await expectState('{"key":"k","state":{"$bytes":"AQ=="}}', Uint8Array.of(1));
});

test("a state with lone surrogates survives export and import", async () => {
  for (const text of [
    "\udc00\udc00",
    "$\udfff",
    "\ud800\udbff",
    "é\ud800\ue000😀",
    `${"x".repeat(300)}\ud83d`,
  ])
    for (const value of [
      text,
      { [text]: text, next: "é" },
      new Map([[text, [new RegExp(text), { [text]: 1 }]]]),
    ])
      await expectState(await lineOf(value), value, 5);
  await expectState('{"key":"k","state":"é\\ud83d😀"}', "é\ud83d😀");
});

test("an import refuses invalid UTF-8 beside an escaped lone surrogate", async () => {
  for (const text of ["\xed\xa0\x80", "\xe9\\ud800", "\\ud800\xed\xb0\x80"])
    await expect(read(Buffer.from(`{"key":"k","state":"${text}"}`, "latin1"))).rejects.toThrow("UTF-8");
});

test("any state round-trips through JSON to the same bytes, also when indented or read in small blocks", async () => {
  const text = fc.string({ unit: "binary", maxLength: 40, size: "max" });
  const value = fc.anything({
    key: fc.oneof(text, fc.constantFrom("$ref", "$date", "constructor", "7")),
    stringUnit: "binary",
    maxDepth: 3,
    maxKeys: 20,
    ...{ withBigInt: true, withBoxedValues: true, withDate: true, withMap: true, withSet: true },
    ...{ withNullPrototype: true, withTypedArray: true },
  });
  const property = fc.asyncProperty(
    value,
    fc.boolean(),
    fc.integer({ min: 3, max: 40 }),
    async (one, twice, size) => {
      const state = twice ? [one, one] : one;
      const line = await lineOf(state);
      await expectState(line, state, size);
      await expectState([...indentJson(line)].join(""), state, size);
      await expectState(JSON.stringify(JSON.parse(line), null, "\t"), state);
    },
  );
  await fc.assert(property, { seed: 1, numRuns: 100 });
});

test("a displayed state is indented like JSON.stringify, with terminal control characters escaped", async () => {
  const line = await lineOf({ a: [[], {}, 1.5, 'é😀"\\u0041,:[\n\u0001', null], "": { b: "\u202e\u009b" } });
  const expected = JSON.stringify(JSON.parse(line), null, 2).replace("\u202e\u009b", "\\u202e\\u009b");
  expect([...indentJson(line)].join("")).toBe(`${expected}\n`);
});

test("a Buffer is exported as $bytes and imported as a Buffer again", async () => {
  const bytes = Buffer.from("hi");
  const marked = { $bytes: "aGk=", as: { $view: "Buffer" } };
  expect(JSON.parse(await lineOf(bytes)).state).toStrictEqual(marked);
  await expectState(withState('{"as":{"$view":"Buffer"},"$bytes":"aGk="}'), bytes);
  for (const value of [marked, { $bytes: "aGk=", as: "Buffer" }, { $bytes: [1], as: 1 }, [bytes, bytes]])
    await expectState(await lineOf(value), value);
});

test("a huge bigint is converted exactly", async () => {
  const value = -(7n ** 400_000n);
  const line = `{"key":"k","version":1,"state":{"$bigint":"${value}"},"type":"list"}\n`;
  await expectState(line, value);
  expect((await lineOf(value)) === line).toBe(true);
  for (const round of [10n ** 40_001n, 10n ** 40_001n - 1n]) await expectState(await lineOf(round), round);
  await expectState(withState(`{"$bigint":"-${"0".repeat(30)}5"}`), -5n);
});

test("a bigint too large for any state is rejected before it is converted", async () => {
  const line = withState(`{"$bigint":"${"7".repeat(20_300_000)}"}`);
  expect(await turnsOf(() => expect(read(line)).rejects.toThrow("too large"))).toBe(0);
});

test("a long regular expression is imported only if it is valid", async () => {
  const long = new RegExp("(?:[(]|\\))".repeat(200_000), "gi");
  await expectState(await lineOf(long), long);
  const patternOf = (source: string, flags: string): string => JSON.stringify({ $regexp: [source, flags] });
  const sets = "[[\\p{L}]--[a]]".repeat(100);
  expect(await read(withState(patternOf(sets, "v")))).toHaveLength(1);
  for (const bad of [
    patternOf(sets, "vv"),
    ...["(", ")(", "[[]", "\\"].map((end) => patternOf(sets + end, "v")),
  ])
    await expect(read(withState(bad))).rejects.toThrow("$regexp is not valid");
});

test("an imported state may refer to a value ($ref) before that value is defined ($shared)", async () => {
  const state = '{"a":{"$ref":2},"b":{"$shared":[1,[{"$shared":[2,{"n":1}]}]]},"c":{"$ref":1}}';
  const list = [shared];
  await expectState(`{"key":"k","state":${state}}`, { a: shared, b: list, c: list });
});

test("an imported state has the same size limit as a saved state", async () => {
  const largest = "x".repeat(MAX_STATE_BYTES - 5);
  expect(encodeState(largest).bytes).toHaveLength(MAX_STATE_BYTES);
  expect(() => encodeState(`${largest}x`)).toThrow("too large");
  expect(await read(`{"key":"k","state":"${largest}"}`)).toHaveLength(1);
  await expect(read(`{"key":"k","state":"${largest}x"}`)).rejects.toThrow("Line 1: It is too large");
});

test("a state that contains a Buffer can be imported even if it is exactly at the size limit", async () => {
  const text = "x".repeat(MAX_STATE_BYTES - 9);
  expect(() => encodeState([Buffer.of(1), `${text}x`])).toThrow("too large");
  expect(await read(await lineOf([Buffer.of(1), text]))).toHaveLength(1);
});

test.each([
  ["are truncated", "92"],
  ["have trailing data", "0101"],
  ["encode a table of values that is empty", "c190"],
  ["have a bare number where an encoded value belongs", "c19101"],
  ["refer to a value that is missing", "c191920291 05"],
  ["encode a value with invalid content", "c19192 0001"],
  ["encode a value of an unknown type", "c19191 63"],
  ["encode an object with a numeric key", "810101"],
])("exporting an object state fails if its stored bytes %s", (_label, hex) =>
  expect(lineOfBytes(Buffer.from(hex.replace(" ", ""), "hex"))).rejects.toMatchObject({
    name: "MalformedError",
  }),
);

const withState = (state: string): string => `{"key":"a","state":${state}}`;
const manyKeys = Array.from({ length: 20 }, (_, index) => `"k${index}":"secret"`).join();

test.each([
  ['{"key":"a","state":"secret', "ends in the middle"],
  ['{"key":"a","state":1}\n{', "Line 2: It is not valid JSON: the input ends"],
  ['\n{"key":"a",\n "state": secret}', "Line 2: It is not valid JSON (line 3, column 11: expected a value)"],
  ['[{"key":"a","state":1}]', "It is a JSON array"],
  ['"secret"', "must be one JSON object"],
  ["secret", "expected an object"],
  ['{"key":"a"}', '"state" is missing'],
  ['{"key":{"a":"secret"},"state":1}', "key must be a non-empty string"],
  ['{"key":"a","state":1,"alarm":5}', 'Unknown field "alarm"'],
  ['{"key":"a","state":1,"alarmMs":"secret"}', "alarmMs must be"],
  ['{"key":"a","state":1,"version":3}', "only know version 2"],
  ['{"key":"a","state":1,"type":"cart"}', 'of the type "cart", not "list"'],
  ['{"key":"a","state":1,"answers":"AAAA"}', "answers is"],
  ...["[1,]", "[1 2]", "[1}", '{"a"}', '{"a":1,}', "{1:2}", "01", "1.", '"\\x"', '"\t"'].map((state) => [
    withState(state),
    "not valid JSON",
  ]),
  ['{"key":"\\ud800","state":"secret"}', "key must be"],
  [withState("[0,12345678901234567890]"), "state[1] loses digits"],
  [withState('{"a":{"b":"secret","b":1}}'), "state.a.b appears twice"],
  [withState(`{${manyKeys},"k3":1}`), "state.k3 appears twice"],
  [withState("[".repeat(201) + "]".repeat(201)), "nested more than 200"],
  [withState("[".repeat(5_000)), "nested more than 200"],
  [withState('{"a":[1,{"$date":"secret"}]}'), "state.a[1].$date is not valid"],
  [withState('{"$sparse":[20000,[]]}'), "too many holes"],
  ...[
    '{"$date":"2030-02-30T00:00:00Z"}',
    '{"$bytes":"secret!"}',
    '{"$bytes":"secret!","as":{"$view":"Buffer"}}',
    '{"$bigint":"0xsecret"}',
    '{"$ref":1}',
    '{"$shared":[1,"secret"]}',
    '[{"$shared":[1,[]]},{"$shared":[1,[]]}]',
    '{"$regexp":["(secret",""]}',
    '{"$view":["Int16Array","AA=="]}',
    '{"$sparse":[2,[[1,0],[0,0]]]}',
    '{"$boxed":null}',
    '{"$map":[[1]]}',
    '{"$error":{"class":"secret","hidden":{},"fields":{}}}',
    '{"$error":{"class":"Error"}}',
  ].map((state) => [withState(state), `${/\$\w+/.exec(state)?.[0]} is not valid`]),
])(
  "a state import rejects an invalid line without leaking its values in the error (example %#)",
  async (line, problem) => {
    const { message } = (await read(line as string).catch((error: unknown) => error)) as Error;
    expect(message).toContain(problem);
    expect(message).not.toMatch(/secret|1234567/);
  },
);

test("importing a gzip, zip or tar file fails with an error naming the format", async () => {
  await expect(read(gzipSync("{}"))).rejects.toThrow("It is a gzip file");
  await expect(read("PK\x03\x04\x14\0")).rejects.toThrow("It is a zip file");
  await expect(read(`${"a.jsonl".padEnd(257, "\0")}ustar  \0`)).rejects.toThrow("It is a tar archive");
});

test("an import of object states accepts files as text editors and Windows save them", async () => {
  for (const end of ["\n", "\r\n", "\r"])
    for (const start of ["", "\ufeff"]) {
      const text = ['{"key":"é😀","state":1}', " ", '{"key":"b",', '"state":2}']
        .map((line, index) => (index < 3 ? start : "") + line)
        .join(end);
      const wide = Buffer.from(text, "utf16le");
      for (const bytes of [Buffer.from(text), wide, Buffer.from(wide).swap16()])
        expect((await read(bytes, 3)).map(({ key, number }) => `${number} ${key}`)).toStrictEqual([
          "1 é😀",
          "3 b",
        ]);
    }
  const latin1 = Buffer.from(`${withState("1")}\n${withState('"é"')}`, "latin1");
  await expect(read(latin1)).rejects.toThrow("Line 2: It is not valid UTF-8");
});
