import fc from "fast-check";
import { describe, expect, test } from "vitest";
import {
  escapeInvisible,
  nodeName,
  truncate,
} from "../../../../../../src/addons/http/page/text/safe-text.js";

describe("untrusted text", () => {
  test.each([
    ["shows plain text unchanged", "plain/name:1", "plain/name:1"],
    ["does not treat HTML markup as invisible characters", "<img onerror=x>", "<img onerror=x>"],
    ["shows a right-to-left override as an escape sequence", "pay\u202elap", "pay\\u{202e}lap"],
    ["shows a zero-width space as an escape sequence", "a\u200bb", "a\\u{200b}b"],
    ["shows a non-breaking space as an escape sequence", "a\u00a0b", "a\\u{a0}b"],
    ["shows each control character as an escape sequence", "a\nb\tc\0", "a\\u{a}b\\u{9}c\\u{0}"],
    ["shows an invisible Hangul filler as an escape sequence", "\u3164", "\\u{3164}"],
    ["shows an invisible Unicode tag character as an escape sequence", "\u{e0041}", "\\u{e0041}"],
    ["shows a stray variation selector as an escape sequence", "a\ufe0f", "a\\u{fe0f}"],
    ["shows accented and non-Latin letters unchanged", "Zürich 東京 عمان", "Zürich 東京 عمان"],
    ["shows emoji unchanged", "❤️ 👩‍💻 👍🏽", "❤️ 👩‍💻 👍🏽"],
  ])("the live page %s", (_label, text, shown) => {
    expect(escapeInvisible(text)).toBe(shown);
  });

  test("long text is shortened in the middle, keeping its start and end", () => {
    expect(truncate("0123456789", 10)).toBe("0123456789");
    expect(truncate("0123456789ab", 10)).toBe("012345…9ab");
  });

  test("shortened text stays valid Unicode wherever it is cut", () => {
    fc.assert(
      fc.property(
        fc.string({ unit: "binary", maxLength: 60 }),
        fc.integer({ min: 5, max: 40 }),
        (text, most) => {
          const short = truncate(text, most);
          expect(short.length).toBeLessThanOrEqual(Math.max(most, 5));
          expect(short.isWellFormed()).toBe(true);
        },
      ),
    );
  });

  test("nodeName() extracts the name from a node id or pid, even if the name contains @", () => {
    expect(nodeName("web-1@0mwqi6o6xhqrpxhn5/3")).toBe("web-1");
    expect(nodeName("a@b@0mwqi6o6xhqrpxhn5")).toBe("a@b");
    expect(nodeName("none")).toBe("none");
  });
});
