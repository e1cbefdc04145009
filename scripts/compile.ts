import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const root = fileURLToPath(new URL("..", import.meta.url));

/** Programs, and the library with them, in a folder laid out as the repository is. Gone with the disposal. */
export interface Compiled extends Disposable {
  readonly folder: string;
}

/** Compiles what a configuration names, as the library is compiled to be published. */
export function compile(configuration: string): Compiled {
  // Inside the repository, where the packages are found.
  mkdirSync(join(root, ".tmp"), { recursive: true });
  const folder = mkdtempSync(join(root, ".tmp", "compiled-"));
  const remove = (): void => rmSync(folder, { recursive: true, force: true });
  const compiler = join(root, "node_modules", "typescript", "bin", "tsc");
  const words = ["-p", join(root, configuration), "--outDir", folder];
  const { status, stdout, error } = spawnSync(process.execPath, [compiler, ...words], { encoding: "utf8" });
  if (status !== 0) {
    remove();
    throw new Error(`${configuration} was not compiled:\n${stdout ?? ""}`, { cause: error });
  }
  return { folder, [Symbol.dispose]: remove };
}
