import { expect, test } from "vitest";
import { redact } from "../../../../src/kernel/errors/redact.ts";

test.each([
  [
    "hides a password from another field of the same input",
    '"oops-9912" is not "Tr0ub4dor&3"',
    "oops-9912",
    { password: "Tr0ub4dor&3" },
    '"(hidden)" is not "(hidden)"',
  ],
  [
    "removes a secret written in another letter case",
    '"sk-live-9f8a" is unknown',
    "SK-LIVE-9F8A",
    "SK-LIVE-9F8A",
    '"(hidden)" is unknown',
  ],
  [
    "hides a rejected value that follows a colon",
    "Weak password: correcthorse",
    "correcthorse",
    undefined,
    "Weak password: (hidden)",
  ],
  [
    "hides a rejected value that is a long plain word",
    "swordfish is too weak",
    "swordfish",
    undefined,
    "(hidden) is too weak",
  ],
  [
    "keeps an ordinary word that equals another field's value",
    'expected "reviewer"',
    7,
    { role: "reviewer" },
    'expected "reviewer"',
  ],
])("redacting an error message %s", (_what, message, value, surroundings, expected) => {
  expect(redact(message, value, surroundings)).toBe(expected);
});
