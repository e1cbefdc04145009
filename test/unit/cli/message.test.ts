import { expect, test } from "vitest";
import { looksLikeJson, parseMeta, readMessage } from "../../../src/cli/message.ts";

test.each([
  ["a leading line comment", '// an order\n{"add":5}'],
  ["a trailing comment", '{"add":5} // an order'],
  ["a block comment", '/* an order */ {"add":5}'],
  ["a shell-style comment", "# sizes\n[1]"],
  ["a comment after a number", "5 // apples"],
  ["a comment before a string", '// a greeting\n"hello"'],
  ["a trailing comma in an object", '{"add":5,}'],
  ["a trailing semicolon", '{"add":5};'],
  ["a comma after an array", "[1,2],"],
  ["an unquoted key", "{add:5}"],
  ["Python syntax", "{'add': True}"],
  ["curly quotes", "{“add”:5}"],
  ["shell quotes around it", "'{\"add\":5}'"],
  ["escaped quotes", '{\\"add\\":5}'],
  ["an unclosed object", '{"add":5'],
  ["an unclosed array", "[1, 2"],
  ["a Markdown code fence", '```json\n{"add":5}\n```'],
  ["lines of text around it", 'Order\n{"add":5}\nThanks'],
  ["two objects", '{"add":5}\n{"add":6}'],
  ["a comment before a very long object", `// ${"long ".repeat(9)}\n{"text":"${"x".repeat(100_000)}"}`],
])("the CLI recognizes a message with %s as malformed JSON", (_label, text) => {
  expect(looksLikeJson(text)).toBe(true);
});

test.each([
  ["a plain word", "hello"],
  ["an empty message", ""],
  ["text that starts with brackets", "[a] b"],
  ["a log line that starts with a date", "[2024-01-01] started"],
  ["text that starts with braces", "{name} has joined"],
  ["a URL", "https://example.org/a"],
  ["a lone comment", "// a comment"],
  ["a Markdown heading", "# heading"],
  ["a version number", "1.2.3"],
  ["digits with leading zeros", "007"],
  ["a sentence that contains JSON", 'order {"id":5} failed'],
  ["a long run of comment markers", "/*".repeat(1_000_000)],
])("the CLI does not mistake %s for malformed JSON", (_label, text) => {
  expect(looksLikeJson(text)).toBe(false);
});

test("the CLI strips a byte order mark from a JSON message, but not from a text message", async () => {
  expect(await readMessage('\ufeff{"add":5}')).toEqual({ add: 5 });
  expect(parseMeta('\ufeff{"shard":3}')).toEqual({ shard: 3 });
  expect(await readMessage("\ufeffname;price")).toBe("\ufeffname;price");
});
