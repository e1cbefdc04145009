import { expect, test } from "vitest";
import { Replacement, replaceOrThrow } from "../../scripts/replacement.js";

test("a replacement in one text throws unless it matches", () => {
  expect(replaceOrThrow("f(a) f(b)", /f\((.)\)/g, (_, name) => name)).toBe("a b");
  expect(() => replaceOrThrow("new", /old/, () => "")).toThrow("/old/ no longer matches");
});

test("a replacement in several texts must match in one of them", () => {
  const replacement = new Replacement(/old/g);
  const apply = (text: string) => replacement.apply(text, () => "new");
  apply("other");
  expect(() => replacement.check()).toThrow("/old/g no longer matches");
  expect(["old", "other"].map(apply)).toEqual(["new", "other"]);
  replacement.check();
});
