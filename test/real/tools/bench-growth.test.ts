import { execFile } from "node:child_process";
import { copyFile, mkdtemp, readFile, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";

test("the scaling benchmark writes a table and a plot of five workloads at three sizes", async () => {
  const folder = await mkdtemp(join(tmpdir(), "growth-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  const page = join(folder, "benchmarks.md");
  await copyFile("docs/internals/benchmarks.md", page);
  const words = ["--import", "tsx", "bench/growth/run.ts", "--quick", "--docs", page];
  const { stdout } = await promisify(execFile)(process.execPath, words);
  expect(stdout.match(/\| (1|10|100)( \| [\d.,–]+){4} \|$/gm)).toHaveLength(5 * 3);
  expect(await readFile(page, "utf8")).toContain(stdout);
  const plot = await readFile(join(folder, "growth.svg"), "utf8");
  expect(plot.match(/<polyline/g)).toHaveLength(5 * 4);
  expect(plot).not.toMatch(/NaN|Infinity|undefined/);
});
