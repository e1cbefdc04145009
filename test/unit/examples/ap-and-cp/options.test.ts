import { expect, test } from "vitest";
import { readOptions, UsageError } from "../../../../examples/ap-and-cp/options.ts";

test("the AP/CP example defaults to repeated rounds and no fixed output directory", () => {
  expect(readOptions([])).toEqual({ once: false, out: undefined });
});

test("the AP/CP example accepts --once and --out, and --help takes precedence", () => {
  expect(readOptions(["--once", "--out", "there"])).toEqual({ once: true, out: "there" });
  expect(readOptions(["--once", "-h"])).toBeUndefined();
});

test.each([
  [["--twice"], "Unknown option '--twice'"],
  [["--out"], "--out"],
  [["--out="], "--out must be the path of a directory."],
  [["--once=yes"], "--once"],
  [["once"], "once"],
])("the AP/CP example rejects the arguments %j, and prints its usage", (argv, words) => {
  const read = (): unknown => readOptions(argv);
  expect(read).toThrow(UsageError);
  expect(read).toThrow(words);
  expect(read).toThrow("Usage: npm run example:ap-and-cp");
});
