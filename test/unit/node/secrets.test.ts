import { expect, test } from "vitest";
import { parseServiceOptions } from "../../../src/addons/http/options.ts";
import { FrameSigner } from "../../../src/wire/frame.ts";

const CONTENT = Buffer.from("content");

function trusts(receiver: readonly string[], sender: readonly string[]): boolean {
  return new FrameSigner(receiver).verify(
    "subject",
    CONTENT,
    new FrameSigner(sender).sign("subject", CONTENT),
  );
}

test("a trailing newline in a secret is ignored, but spaces are not", () => {
  const spellings = ["the secret", "the secret\n", "the secret\r\n"];
  for (const receiver of spellings) {
    for (const sender of spellings) expect(trusts([receiver], [sender])).toBe(true);
    expect(trusts([receiver], ["the secret "])).toBe(false);
    expect(trusts([receiver], ["thesecret"])).toBe(false);
  }
  expect(trusts(["new secret", "the secret\n"], ["the secret"])).toBe(true);
});

test("an HTTP token read from a file has its trailing newline removed", () => {
  const { tokens } = parseServiceOptions({ tokens: [{ scope: "read", token: "0123456789abcdef\n" }] });
  expect(tokens).toEqual([{ scope: "read", token: "0123456789abcdef" }]);
});
