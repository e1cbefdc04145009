import { expect, test } from "vitest";
import { readOptions } from "../../../bench/runner/options.ts";

test("benchmarks update the docs only with --docs", () => {
  expect(readOptions([])?.docs).toBe(false);
  expect(readOptions(["--docs"])?.docs).toBe(true);
});
