import { describe, expect, test } from "vitest";
import { escapeText, formatJson, formatValue, jsonDocument } from "../../../src/cli/format-values.ts";

describe("terminal output", () => {
  test.each<[string, string, string]>([
    ["leaves accented letters and emoji unchanged", "plain, ünïcode 👍", "plain, ünïcode 👍"],
    ["escapes an ANSI control sequence", "a\u001b[2Jb", "a\\u001b[2Jb"],
    ["escapes line breaks", "two\r\nlines", "two\\u000d\\u000alines"],
    ["escapes an 8-bit control character", "\u009b31m", "\\u009b31m"],
    ["escapes a right-to-left override character", "a\u202eb", "a\\u202eb"],
    ["escapes a Unicode line separator", "a\u2028b", "a\\u2028b"],
  ])("the CLI %s when it prints text", (_label, text, shown) => {
    expect(escapeText(text)).toBe(shown);
    expect(JSON.parse(formatJson(text))).toBe(text);
  });

  test("terminal output has one line per value, and prints strings without quotes", () => {
    expect(formatValue("hello")).toBe("hello");
    expect(formatValue({ a: "x\ny" })).toBe('{"a":"x\\ny"}');
    expect(formatValue(undefined)).toBe("null");
  });

  test("terminal output formats every message value type as JSON", () => {
    const circle: unknown[] = [];
    circle.push(circle);
    const value = {
      big: 12345678901234567890n,
      map: new Map([["__proto__", 1]]),
      pairs: new Map([[{ a: 1 }, 2]]),
      set: new Set([1]),
      date: new Date(0),
      bytes: new Uint8Array([1, 2, 3]).subarray(1),
      error: Object.assign(new TypeError("no"), { code: "E" }),
      circle,
      nothing: undefined,
    };
    expect(JSON.parse(jsonDocument(value))).toStrictEqual({
      big: "12345678901234567890",
      map: JSON.parse('{"__proto__":1}'),
      pairs: [[{ a: 1 }, 2]],
      set: [1],
      date: "1970-01-01T00:00:00.000Z",
      bytes: "AgM=",
      error: { name: "TypeError", message: "no", code: "E" },
      circle: ["(circular)"],
    });
  });

  test("terminal output stays bounded for a value with many repeated references", () => {
    let value: unknown = ["x"];
    for (let count = 0; count < 18; count += 1) value = [value, value];
    const shown = formatJson(value);
    expect(shown).toContain("(large)");
    expect(shown.length).toBeLessThan(3_000_000);
    const zone = { zone: "a" };
    expect(JSON.parse(formatJson([zone, zone]))).toEqual([zone, zone]);
  });
});
