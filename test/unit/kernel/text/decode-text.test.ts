import { expect, test } from "vitest";
import { decodeText } from "../../../../src/kernel/text/decode-text.ts";

const TEXT = '{"name":"café €"}';
const utf16 = (text: string) => Buffer.from(text, "utf16le");

test.each<[string, Uint8Array, string?]>([
  ["UTF-8", Buffer.from(TEXT)],
  ["UTF-8 with a byte order mark", Buffer.from(`\ufeff${TEXT}`)],
  ["UTF-16 as PowerShell writes it", utf16(`\ufeff${TEXT}`)],
  ["big-endian UTF-16", utf16(`\ufeff${TEXT}`).swap16()],
  ["UTF-16 without a byte order mark", utf16(TEXT)],
  ["big-endian UTF-16 without a byte order mark", utf16(TEXT).swap16()],
  ["UTF-16 that is declared as such", utf16(TEXT).swap16(), "UTF-16"],
  ["UTF-8 that is declared as ASCII", Buffer.from(TEXT), "us-ascii"],
  ["windows-1252", Buffer.from(TEXT.replace("€", "\x80"), "latin1"), "windows-1252"],
  ["ISO 8859-15", Buffer.from(TEXT.replace("€", "\xa4"), "latin1"), "ISO-8859-15"],
])("decodeText decodes text in a supported encoding: %s", (_what, bytes, declared) => {
  expect(decodeText(bytes, declared)).toBe(TEXT);
});

test("decodeText returns an empty string for empty input", () => {
  expect(decodeText(new Uint8Array())).toBe("");
});

test("decodeText refuses invalid bytes and unknown encodings", () => {
  expect(() => decodeText(Buffer.from(TEXT, "latin1"))).toThrow(TypeError);
  expect(() => decodeText(utf16(`\ufeff${TEXT}`).subarray(0, -1))).toThrow(TypeError);
  expect(() => decodeText(Buffer.from(TEXT), "klingon")).toThrow(RangeError);
});
