import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { replaceWritten } from "../../../bench/results/report.ts";
import { readOptions } from "../../../bench/runner/options.ts";

test("the docs page that benchmarks update contains the markers for the results table", () => {
  expect(readOptions([])?.docs).toBeUndefined();
  const page = readOptions(["--docs"])?.docs ?? "";
  expect(page).toBe("docs/internals/benchmarks.md");
  expect(replaceWritten(readFileSync(page, "utf8"), "bench", "new figures")).toContain("new figures");
});
