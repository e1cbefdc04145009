// Needs: nats-server, redis-server, postgres

import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";

test("every everyday operation and its baseline give the right result", async () => {
  const run = promisify(execFile)(process.execPath, ["--import", "tsx", "bench/everyday/run.ts", "--quick"]);
  onTestFinished(() => void run.child.kill());
  const { stdout } = await run;
  const tables = stdout.trim().split("\n\n").slice(1);
  expect(tables.map((table) => table.split(" ")[1]).join(" ")).toBe(
    "names groups presence messages objects states http monitoring channels command locks",
  );
  for (const table of tables) {
    const rows = table.split("\n").slice(2);
    expect(rows).not.toEqual([]);
    for (const row of rows) expect(row).toMatch(/ \| [\d.,]+ \/ [\d.,]+ = [\d.,]+ /);
  }
});
