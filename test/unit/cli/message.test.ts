import { expect, test } from "vitest";
import { looksLikeJson, parseMeta, readMessage } from "../../../src/cli/message.ts";

test.each([
  '// an order\n{"add":5}',
  '{"add":5} // an order',
  '/* an order */ {"add":5}',
  "# sizes\n[1]",
  "5 // apples",
  '// a greeting\n"hello"',
  '{"add":5,}',
  '{"add":5};',
  "[1,2],",
  "{add:5}",
  "{'add': True}",
  "{“add”:5}",
  "'{\"add\":5}'",
  '{\\"add\\":5}',
  '{"add":5',
  "[1, 2",
  '```json\n{"add":5}\n```',
  'Order\n{"add":5}\nThanks',
  '{"add":5}\n{"add":6}',
  `// ${"long ".repeat(9)}\n{"text":"${"x".repeat(100_000)}"}`,
])("a CLI message that is broken JSON is detected (%#)", (text) => {
  expect(looksLikeJson(text)).toBe(true);
});

test.each([
  "hello",
  "",
  "[a] b",
  "[2024-01-01] started",
  "{name} has joined",
  "https://example.org/a",
  "// a comment",
  "# heading",
  "1.2.3",
  "007",
  'order {"id":5} failed',
  "/*".repeat(1_000_000),
])("a plain-text CLI message is not mistaken for broken JSON (%#)", (text) => {
  expect(looksLikeJson(text)).toBe(false);
});

test("the CLI strips a byte order mark from a JSON message, but not from a text message", async () => {
  expect(await readMessage('\ufeff{"add":5}')).toEqual({ add: 5 });
  expect(parseMeta('\ufeff{"shard":3}')).toEqual({ shard: 3 });
  expect(await readMessage("\ufeffname;price")).toBe("\ufeffname;price");
});
