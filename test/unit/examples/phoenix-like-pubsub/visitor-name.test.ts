import { expect, test } from "vitest";
import { VisitorName } from "../../../../examples/phoenix-like-pubsub/visitor-name.ts";

test.each([
  ["keeps a plain name", "Ann", "Ann"],
  ["trims and collapses whitespace", "  Ann \t\n B. ", "Ann B."],
  ["removes text direction controls", "\u202eAnn\u2066", "Ann"],
  ["removes zero-width characters", "A\u200bn\u200dn\ufeff\u00ad", "Ann"],
  ["removes control characters", "A\u0000n\u001b[1mn", "An[1mn"],
  ["removes invisible filler characters", "\u3164Ann\u2800\u{e0041}", "Ann"],
  ["joins a letter with its combining accent", "e\u0301", "\u00e9"],
  ["keeps right-to-left text", "שרה", "שרה"],
  ["removes the joiner between two emoji", "👩\u200d💻", "👩💻"],
  ["removes invisible characters before checking the length", `${"x".repeat(24)}\u200b`, "x".repeat(24)],
])("normalizing a visitor name %s", (_, given, name) => {
  expect(VisitorName.parse(given)).toBe(name);
});

test.each([
  ["is empty", "", "visible characters"],
  ["has only invisible characters", "\u200b\u2060\u3164", "visible characters"],
  ["is only a line separator", "\u2028", "visible characters"],
  ["is longer than 24 characters", "x".repeat(25), "at most 24 characters"],
  ["has an unpaired surrogate", "\ud800", "well-formed text"],
  ["is a number", 7, ""],
])("the demo app rejects a visitor name that %s", (_, given, why) => {
  expect(VisitorName.safeParse(given).error?.issues[0]?.message).toContain(why);
});
