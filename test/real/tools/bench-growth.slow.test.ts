import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";

test("the scaling benchmark prints a table of five workloads at three sizes", async () => {
  const words = ["--import", "tsx", "bench/growth/run.ts", "--quick"];
  const { stdout } = await promisify(execFile)(process.execPath, words);
  expect(stdout.match(/\| (1|10|100)( \| [\d.,–]+){4} \|$/gm)).toHaveLength(5 * 3);
});
