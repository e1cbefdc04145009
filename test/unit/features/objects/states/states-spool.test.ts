import type { FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { importLines } from "../../../../../src/features/objects/states/import.ts";
import { Spool } from "../../../../../src/features/objects/states/spool.ts";
import { realClock } from "../../../../../src/kernel/time/real-clock.ts";
import { failWith, realFs, replaceFs, temporaryFolder } from "../stores/store-fakes.ts";
import { collect, MIB } from "./states-fakes.ts";

async function setUp(name = ".") {
  const folder = join(await temporaryFolder(), name);
  vi.stubEnv("TMPDIR", folder);
  onTestFinished(() => void vi.unstubAllEnvs());
  const files: FileHandle[] = [];
  replaceFs("open", async (...given) => {
    files.push(await realFs.open(...given));
    return files.at(-1);
  });
  const spool = new Spool(Number.POSITIVE_INFINITY);
  onTestFinished(() => spool[Symbol.asyncDispose]());
  return { files, folder, spool };
}

test("an import of 1 MiB or more uses one temporary file that only its user can read", async () => {
  const { files, spool } = await setUp();
  await spool.append(Buffer.alloc(MIB - 1));
  expect(files).toEqual([]);
  await spool.append(Buffer.alloc(MIB + 1));
  expect(await Promise.all(files.map((file) => file.stat()))).toMatchObject([
    { mode: 0o100600, size: 2 * MIB },
  ]);
});

test("an import's input stays in order if the disk is full for a moment", async () => {
  const { files, spool } = await setUp();
  await spool.append("a".repeat(MIB));
  vi.spyOn(files[0] as FileHandle, "writeFile").mockImplementationOnce(failWith("ENOSPC"));
  await spool.append(`${"b".repeat(MIB)}${"c".repeat(MIB)}d`);
  expect((await collect(spool.blocks())).map((block) => block.toString("latin1", 0, 1))).toEqual([..."abcd"]);
});

test("an import fails if its temporary file was truncated", async () => {
  const { files, spool } = await setUp();
  await spool.append(Buffer.alloc(MIB));
  await files[0]?.truncate(10);
  await expect(collect(spool.blocks())).rejects.toThrow("The temporary file of the import was cut short.");
});

test("an import without a temporary folder keeps at most 128 MiB in memory", async () => {
  const { folder, spool } = await setUp("missing");
  const block = Buffer.alloc(MIB);
  // Other sizes stay real: Node.js allocates the length prefix of each message to vitest's main process this way.
  const spy = vi
    .spyOn(Buffer, "allocUnsafe")
    .mockImplementation((size) => (size === MIB ? block : Buffer.alloc(size)));
  onTestFinished(() => spy.mockRestore());
  for (let count = 0; count < 128; count += 1) await spool.append(block);
  await expect(spool.append(block)).rejects.toMatchObject({
    limit: "importMemoryBytes",
    message: expect.stringContaining(`${folder} cannot take the input: ENOENT`),
  });
});

test("a failed import removes its temporary file, even where open files cannot be deleted", async () => {
  const { files, folder } = await setUp();
  replaceFs("rm", (...given) => (files[0]?.fd === -1 ? realFs.rm(...given) : failWith("EBUSY")()));
  const job = { inputBytes: MIB, clock: realClock };
  await expect(importLines("x".repeat(MIB), job as never)).rejects.toThrow("not valid JSON");
  expect([files.map(({ fd }) => fd), await realFs.readdir(folder)]).toEqual([[-1], []]);
});
