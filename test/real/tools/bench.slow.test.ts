import { spawn } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { expect, onTestFinished, test } from "vitest";
import { BENCHMARKS, benchmarkNamed } from "../../../bench/benchmarks.ts";
import type { BenchReport } from "../../../bench/results/report.ts";

const BENCH = fileURLToPath(new URL("../../../bench/run.ts", import.meta.url));

/** All benchmarks together take minutes, and the bench itself gives up a hanging one after five more. */
const ALL_BENCHMARKS = { timeout: 1_200_000 };

test("`bench --quick --json` reports a value for every benchmark", ALL_BENCHMARKS, async () => {
  const bench = spawn(process.execPath, ["--import", "tsx", BENCH, "--quick", "--json"], {
    stdio: ["ignore", "pipe", "pipe"],
  });
  let json = "";
  let errors = "";
  bench.stdout.on("data", (chunk: Buffer) => {
    json += chunk.toString();
  });
  bench.stderr.on("data", (chunk: Buffer) => {
    errors += chunk.toString();
  });
  onTestFinished(() => void bench.kill());
  const [code] = await once(bench, "close");
  // The summary of a test run shows only the first lines of an error, and the output begins with what went well.
  const cause = /^\S+ failed \(.*/ms.exec(errors)?.[0] ?? errors.slice(-2_000);
  expect(code, cause).toBe(0);
  const { rows, machine } = JSON.parse(json) as BenchReport;
  expect(machine.cores).toBeGreaterThan(0);
  expect(rows.map(({ name }) => name)).toStrictEqual(BENCHMARKS.map(({ name }) => name));
  for (const { name, ours, references, unit } of rows) {
    // On a busy machine, a round this short may have no answer in time. A server without members reads 0 bytes.
    if (name === "lock-overload" || unit === "% of capacity" || unit === "bytes per emit")
      expect(ours.figure.min, name).toBeGreaterThanOrEqual(0);
    else if (unit === "failed reads") expect(ours.figure.max, name).toBe(0);
    else expect(ours.figure.min, name).toBeGreaterThan(0);
    const benchmark = benchmarkNamed(name);
    expect(references.length, name).toBe(benchmark.quickAlone ? 0 : benchmark.references.length);
    const canBeZero = name === "lock-overload" || unit === "bytes per emit" || unit === "failed reads";
    for (const { name: other, ratios } of references) {
      expect(ratios, `${name}: ${other}`).not.toEqual([]);
      expect(Math.min(...ratios), `${name}: ${other}`).toBeGreaterThan(canBeZero ? -1 : 0);
    }
  }
});
