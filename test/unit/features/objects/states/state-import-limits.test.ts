import { expect, onTestFinished, test, vi } from "vitest";
import { encodeState, unpackState } from "../../../../../src/features/objects/host/activation/record.ts";
import type { ImportTarget } from "../../../../../src/features/objects/states/line.ts";
import { type Line, readLines } from "../../../../../src/features/objects/states/read-lines.ts";
import { realClock } from "../../../../../src/kernel/time/real-clock.ts";
import { MAX_HOLES } from "../../../../../src/kernel/values/value-walk.ts";

const hexOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("hex");

async function read(bytes: Buffer, options: Partial<ImportTarget> = {}): Promise<Line[]> {
  const blocks = (async function* () {
    yield bytes;
  })();
  const target = { type: "list", anyType: false, isStored: true, version: 3, ...options };
  const lines: Line[] = [];
  for await (const line of readLines(blocks, target, { clock: realClock })) lines.push(line);
  return lines;
}

async function importState(json: string): Promise<string> {
  const [line] = await read(Buffer.from(`{"key":"k","state":${json}}`));
  return hexOf(unpackState((line as Line).record.state).state);
}

const edges = [2n ** 63n, 2n ** 64n - 1n, 2n ** 64n, -(2n ** 63n), -(2n ** 63n) - 1n, 10n ** 20n];
const shared = new Date(0);

test.each<[string, unknown]>([
  ...edges.map((value): [string, unknown] => [`{"$bigint":"${value}"}`, value]),
  ...["valueOf", "propertyIsEnumerable"].map((key): [string, unknown] => [`{"${key}":1}`, { [key]: 1 }]),
  ["[-0.0]", [-0]],
  ['{"$boxed":{"$number":"NaN"}}', Object(Number.NaN)],
  ['{"$boxed":false}', Object(false)],
  ['{"$sparse":[3,[[0,1],[1,2]]]}', Object.assign(Array(3), [1, 2])],
  ['{"$set":[],"other":1}', { $set: [], other: 1 }],
  ['[{"$ref":0},{"$shared":[0,{"$date":"1970-01-01T00:00:00Z"}]},1]', [shared, shared, 1]],
])("importing the JSON state %s stores the same bytes as saving that value directly", async (json, value) => {
  expect(await importState(json)).toBe(hexOf(encodeState(value).bytes));
});

test("importing a state with a forward reference ($ref before $shared) reads no uninitialized memory", async () => {
  const spy = vi.spyOn(Buffer, "allocUnsafe").mockImplementation((size) => Buffer.alloc(size, 0xd8));
  onTestFinished(() => spy.mockRestore());
  const point = { x: 1 };
  expect(await importState('{"a":{"$ref":0},"b":{"$shared":[0,{"x":1}]}}')).toBe(
    hexOf(encodeState({ a: point, b: point }).bytes),
  );
});

test.each([
  ...['{"$set":{}}', '{"$object":[]}', '{"$dictionary":1}', '{"$map":{}}', '{"$map":[[1,2,3]]}'],
  ...["[2,[[2,0]]]", "[2,[[0,0],[0,0]]]", "[2,[[0.5,0]]]", "[-1,[]]", "[4294967296,[]]", "[2]"].map(
    (content) => `{"$sparse":${content}}`,
  ),
  ...["[]", "{}", '{"$undefined":true}'].map((content) => `{"$boxed":${content}}`),
  ...['["1",[]]', "[1]", '[1,{"$bigint":"1"}]', '[1,{"$ref":1}]'].map((content) => `{"$shared":${content}}`),
  ...["1", '""', '"1.5"', '"1 "'].map((content) => `{"$bigint":${content}}`),
  ...['{"class":1,"hidden":{},"fields":{}}', '{"class":"Error","hidden":[],"fields":{}}'].map(
    (content) => `{"$error":${content}}`,
  ),
  ...['{"$regexp":["a"]}', '{"$regexp":["a","x"]}', '{"$number":"one"}', '{"$view":["Date","AA=="]}'],
])("a state import rejects the malformed typed value %s", async (json) => {
  await expect(importState(json)).rejects.toThrow(`${/\$\w+/.exec(json)?.[0]} is not valid`);
});

test("an import of object states limits the total number of holes in sparse arrays", async () => {
  const withHoles = (holes: number) => `[{"$sparse":[${holes},[[0,1]]]},{"$sparse":[1,[]]}]`;
  await expect(importState(withHoles(MAX_HOLES))).resolves.toBeDefined();
  await expect(importState(withHoles(MAX_HOLES + 1))).rejects.toThrow("too many holes");
});

test.each([
  ["a Set", '{"$set":[', "]}"],
  ["a Map with a nested value", '{"$map":[[1,', "]]}"],
  ["a Map with a nested key", '{"$map":[[', ",1]]}"],
])("a state import counts %s as one level toward its nesting limit", async (_label, open, close) => {
  const nested = (depth: number) => `${"[".repeat(depth - 2)}${open}[]${close}${"]".repeat(depth - 2)}`;
  await expect(importState(nested(200))).resolves.toBeDefined();
  await expect(importState(nested(201))).rejects.toThrow("nested more than 200");
});

test("an import of object states rejects UTF-16 input that ends in the middle of a character", async () => {
  const bytes = Buffer.from('\ufeff{"key":"k","state":1}\n', "utf16le");
  await expect(read(bytes.subarray(0, -1))).rejects.toThrow("not valid UTF-16");
});

const lineWith = (fields: object): Buffer => Buffer.from(JSON.stringify({ key: "k", state: 1, ...fields }));

test("an imported state without a version gets the version that the hosting nodes run", async () => {
  const [line] = await read(lineWith({ type: null, alarmMs: null, answers: null }));
  expect(line?.record).toMatchObject({ version: 3, alarmMs: undefined });
  const [other] = await read(lineWith({ type: "cart", version: 1, alarmMs: 0 }), { anyType: true });
  expect(other?.record).toMatchObject({ version: 1, alarmMs: 0 });
});

test.each([
  ["version 0", { version: 0 }],
  ["a fractional version", { version: 1.5 }],
  ["a null version", { version: null }],
  ["a negative alarm time", { alarmMs: -1 }],
  ["a numeric type name", { type: 1 }],
  ["a number in place of the cached call results", { answers: 1 }],
])("importing object states rejects a line with %s", async (_label, fields) => {
  await expect(read(lineWith(fields), { anyType: true })).rejects.toThrow(`Line 1: ${Object.keys(fields)} `);
});

test("a key that is too long for persistent storage can be imported only for in-memory objects", async () => {
  const line = lineWith({ key: '"'.repeat(512) });
  await expect(read(line)).rejects.toThrow("key must be at most 1024 bytes");
  expect(await read(line, { isStored: false })).toHaveLength(1);
});
