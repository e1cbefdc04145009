import { expect, test } from "vitest";
import { readRecentText } from "../../../../src/kernel/values/decoded-text-cache.ts";

test("cached text decoding gives the same result as a plain UTF-8 decoder", () => {
  // "Aa" and "BB" have the same hash. The bytes of "é" are the character codes of "Ã©".
  const texts = ["", "Aa", "BB", "Ã©", "é", "€", "x".repeat(256), "x".repeat(257)];
  for (let index = 0; index < 5_000; index += 1) texts.push(`rc.node.${index}`, `\u0080${index}`);
  const inputs = [...texts.map((text) => Buffer.from(text)), Buffer.from([0xe9]), Buffer.from([0xff, 0x41])];
  for (const input of [...inputs, ...inputs]) {
    const padded = Uint8Array.from([0x41, ...input, 0x42]);
    expect(readRecentText(padded, 1, padded.length - 1)).toBe(input.toString());
  }
});
