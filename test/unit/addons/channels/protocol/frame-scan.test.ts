import { expect, test } from "vitest";
import { countValues } from "../../../../../src/addons/channels/protocol/frame-scan.ts";
import { decodeHeader } from "../../../../../src/addons/channels/protocol/wire.ts";
import { validate } from "../../../../../src/addons/channels/schema.ts";

test.each([
  ["nested arrays and objects", '{"a":[1,2,{}]}', 6],
  ["JSON punctuation inside a string", '["a,[{:"]', 1],
  ["an escaped quote inside a string", '["\\",",","]', 2],
  ["a string that ends in a backslash", '["\\\\",1,2]', 3],
  ["an unterminated string", '["open,,', 1],
])("the quick count of JSON values in a frame handles %s", (_label, text, values) => {
  expect(countValues(text)).toBe(values);
});

test("the header of a frame is decoded without its payload", () => {
  expect(decodeHeader(' [null, "a,\\"b" ,"t","phx_\\u006aoin",{broken')).toMatchObject({
    joinRef: null,
    ref: 'a,"b',
    topic: "t",
    event: "phx_join",
  });
});

test("building the validation error for a client's large array does not read every element", () => {
  const issues = [{ message: "too long", path: ["tags"] }];
  const schema = { "~standard": { version: 1, vendor: "test", validate: () => ({ issues }) } } as const;
  let reads = 0;
  const tags = Object.defineProperty(Array(1_000).fill(0), 999, { get: () => ++reads });
  expect(validate(schema, { tags }, "input")).toHaveProperty(
    "error.message",
    "input.tags is invalid: too long",
  );
  expect(reads).toBe(0);
});
