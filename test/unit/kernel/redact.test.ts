import { expect, test } from "vitest";
import { redact } from "../../../src/kernel/redact.ts";

test.each([
  [
    "another field",
    '"oops-9912" is not "Tr0ub4dor&3"',
    "oops-9912",
    { password: "Tr0ub4dor&3" },
    '"(hidden)" is not "(hidden)"',
  ],
  ["another case", '"sk-live-9f8a" is unknown', "SK-LIVE-9F8A", "SK-LIVE-9F8A", '"(hidden)" is unknown'],
  [
    "a word after a colon",
    "Weak password: correcthorse",
    "correcthorse",
    undefined,
    "Weak password: (hidden)",
  ],
  ["a long word", "swordfish is too weak", "swordfish", undefined, "(hidden) is too weak"],
  ["no word of another field", 'expected "reviewer"', 7, { role: "reviewer" }, 'expected "reviewer"'],
])("redact removes %s", (_what, message, value, surroundings, expected) => {
  expect(redact(message, value, surroundings)).toBe(expected);
});
