import { expect, test } from "vitest";
import { WriteBuffer } from "../../../src/bus/write-buffer.ts";

test("later writes do not overwrite bytes that were already passed to the socket", () => {
  const buffer = new WriteBuffer();
  const bodies = [0, 10, 9_000, 9_000, 10, 300_000, 10].map((size, index) => String(index).repeat(size));
  const taken = bodies.map((body) => {
    buffer.line("PUB\r\n");
    buffer.body(Buffer.from(body));
    return buffer.take();
  });
  expect(taken.map(String)).toEqual(bodies.map((body) => `PUB\r\n${body}\r\n`));
  expect(buffer.length).toBe(0);
});

test("short texts are written as UTF-8, also when they are not ASCII", () => {
  const buffer = new WriteBuffer();
  const texts = ["PUB ", "café", "Ā", "", "😀", " 12\r\n"];
  for (const text of texts) buffer.shortText(text);
  expect(String(buffer.take())).toBe(texts.join(""));
});

test.each([0, 9, 10, 99, 100, 1_048_576, 2 ** 31 - 1])("a line ends with the number %i", (number) => {
  const buffer = new WriteBuffer();
  buffer.shortText("PUB é");
  buffer.endLineWith(number);
  expect(buffer.take().toString()).toBe(`PUB é ${number}\r\n`);
});
