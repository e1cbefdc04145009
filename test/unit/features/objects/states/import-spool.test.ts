import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { Spool } from "../../../../../src/features/objects/states/spool.ts";

test.each([
  ["and leaves no temporary file", "."],
  ["even if the temporary directory is missing", "missing"],
])("input buffered for a state import can be read twice, %s", async (_, name) => {
  const folder = mkdtempSync(join(tmpdir(), "spool-test-"));
  vi.stubEnv("TMPDIR", join(folder, name));
  onTestFinished(() => {
    vi.unstubAllEnvs();
    rmSync(folder, { recursive: true });
  });
  const input = Buffer.alloc(2_500_000, "abcdefg");
  const spool = new Spool(input.length);
  onTestFinished(() => spool[Symbol.asyncDispose]());
  await spool.append(input.subarray(0, 5).toString());
  await spool.append(input.subarray(5));
  await expect(spool.append("x")).rejects.toMatchObject({ limit: "inputBytes" });
  expect(readdirSync(folder)).toEqual([]);
  for (let pass = 0; pass < 2; pass += 1) {
    const blocks: Buffer[] = [];
    for await (const block of spool.blocks()) blocks.push(block);
    expect(Buffer.concat(blocks).equals(input)).toBe(true);
  }
});
