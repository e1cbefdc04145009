import { execFile } from "node:child_process";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { TEST_WORKER_FLAGS } from "../../../support/processes/node-flags.ts";

const PROGRAM = fileURLToPath(new URL("promoted-bytes.ts", import.meta.url));

/** If the tables keep finished commands alive, it is several thousand. */
const MAX_PROMOTED_BYTES_PER_NAME = 1_000;

// V8 decides from a process's past where it allocates, so in a shared worker the figure would depend on earlier tests.
test("released strict names do not reach the old generation of the heap", async () => {
  const words = [...TEST_WORKER_FLAGS, "--import", "tsx", PROGRAM];
  const { stdout } = await promisify(execFile)(process.execPath, words);
  const { areAllGranted, bytesPerName, collections } = JSON.parse(stdout);
  expect(areAllGranted).toBe(true);
  expect(collections).toBeGreaterThan(0);
  expect(bytesPerName).toBeLessThan(MAX_PROMOTED_BYTES_PER_NAME);
});
