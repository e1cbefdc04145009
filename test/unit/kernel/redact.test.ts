import { expect, test } from "vitest";
import { redact } from "../../../src/kernel/redact.ts";

test.each([
  [
    "removes a secret that comes from another field",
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
    "removes a secret word after a colon",
    "Weak password: correcthorse",
    "correcthorse",
    undefined,
    "Weak password: (hidden)",
  ],
  ["removes a long secret word", "swordfish is too weak", "swordfish", undefined, "(hidden) is too weak"],
  [
    "keeps an ordinary word that equals another field's value",
    'expected "reviewer"',
    7,
    { role: "reviewer" },
    'expected "reviewer"',
  ],
])(
  "redaction hides only the secrets in an error message: it %s",
  (_what, message, value, surroundings, expected) => {
    expect(redact(message, value, surroundings)).toBe(expected);
  },
);
