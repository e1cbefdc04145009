import { expect, test } from "vitest";
import { compareWithAccepted, draftEntries } from "../../scripts/released/differences.ts";
import { Selection } from "../../scripts/released/selection.ts";

const HELPER = `import { Queue } from "../../src/part/queue.ts";
export const fake = () => new Queue();
export const plain = 1;`;

const IMPORTS = `import { defineObject, pause, Queue, MAX_ITEMS } from "../../src/part/queue.ts";
import { fake, plain } from "./helper.ts";
import { fake as shared } from "../support/helper.ts";`;

function keptTitles(code: string) {
  const selection = new Selection((file) => (file.endsWith(".test.ts") ? code : HELPER), ["defineObject"]);
  return selection
    .keptCode("test/unit/a.test.ts")
    ?.match(/(?<=test\(")\w/g)
    ?.join("");
}

test.each([
  ["keeps a test of a public value from an internal module", 'test("a", () => defineObject());', "az"],
  ["keeps a test with fixtures and constants", 'test("a", () => pause(MAX_ITEMS, plain));', "az"],
  ["keeps a test whose shared helper uses internals", 'test("a", () => shared());', "az"],
  ["ignores types and properties", 'test("a", (it: Queue) => ({ fake: it.fake }));', "az"],
  ["drops a test of an internal class", 'test("a", () => new Queue());', "z"],
  [
    "drops a test that reaches a fake",
    'test("a", one); const one = () => two(); function two() { fake(); }',
    "z",
  ],
  ["drops one test of a block", 'describe("", () => { test("a", fake); test("b", plain); });', "bz"],
  [
    "drops a block whose hook uses internals",
    'describe("", () => { beforeAll(fake); test("a", plain); });',
    "z",
  ],
  ["drops a file whose hook uses internals", "beforeEach(fake);", undefined],
])("test:released %s", (_, code, titles) => {
  expect(keptTitles(`${IMPORTS} ${code} test("z", () => {});`)).toBe(titles);
});

test("test:released drops the tests of a fixture", () => {
  expect(keptTitles('import { pause } from "../../src/part/pause.ts"; test("a", pause);')).toBeUndefined();
});

test("test:released accepts a difference by its text or a prefix, and only with a reason", () => {
  const found = ["one", "one more", "two: a", "two: b"].map((what) => ({ file: "a", what }));
  expect(compareWithAccepted(found, { a: { one: "Why.", "two: *": "Why." }, b: { "*": "Why." } })).toEqual({
    unexpected: [{ file: "a", what: "one more" }],
    stale: [{ file: "b", what: "*" }],
  });
  expect(compareWithAccepted(found, draftEntries(found)).unexpected).toEqual(found);
});
