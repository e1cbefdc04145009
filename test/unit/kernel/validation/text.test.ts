import { expect, test } from "vitest";
import { copyString } from "../../../../src/kernel/validation/text.ts";
import { heapUsed } from "../../../support/memory/heap.ts";

test("a copy of a string equals the original, even if it starts with a surrogate pair", () => {
  for (const text of ["a", "a name of some length", "😀 a name of some length"])
    expect(copyString(text)).toBe(text);
});

test("a copy of a substring does not keep the whole string in memory", () => {
  const whole = 100_000;
  const before = heapUsed();
  const copies = Array.from({ length: 200 }, () =>
    copyString(Buffer.alloc(whole, "x").toString().slice(5, 45)),
  );
  expect((heapUsed() - before) / copies.length).toBeLessThan(whole / 10);
});
