// Needs: nats-server, redis-server

import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";

const BENCH = fileURLToPath(new URL("../../../bench/losses.ts", import.meta.url));

test("Rollcall loses no broadcast in the faults in which plain NATS does", async () => {
  const run = promisify(execFile)(process.execPath, ["--import", "tsx", BENCH, "--quick"]);
  onTestFinished(() => void run.child.kill());
  const rows = [...(await run).stdout.matchAll(/\| (\d+) \| (\d+) \| \S+ \|$/gm)];
  expect(rows.map(([, rollcall]) => rollcall)).toEqual(["0", "0", "0", "0"]);
  // A client can move to another server between two messages, so only the first two faults always lose some.
  for (const [, , plain] of rows.slice(0, 2)) expect(Number(plain)).toBeGreaterThan(0);
});
