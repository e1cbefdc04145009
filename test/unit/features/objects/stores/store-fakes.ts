import fs from "node:fs/promises";
import { syncBuiltinESMExports } from "node:module";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { onTestFinished, vi } from "vitest";

export const realFs = { ...fs };

type Name = "open" | "opendir" | "readdir" | "rename" | "rm";

/** Replaces a function of `node:fs/promises` until the current test ends. */
export function replaceFs<K extends Name>(
  name: K,
  stub: (...given: Parameters<(typeof fs)[K]>) => unknown,
): void {
  const spy = vi.spyOn(fs, name).mockImplementation(stub as never);
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
}

export const failWith = (code: string) => (): Promise<never> =>
  Promise.reject(Object.assign(new Error(code), { code }));

/** Creates a folder that is removed when the current test ends. */
export async function temporaryFolder(): Promise<string> {
  const folder = await fs.mkdtemp(join(tmpdir(), "rollcall-test-"));
  onTestFinished(() => realFs.rm(folder, { recursive: true }));
  return folder;
}
