import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import { posix } from "node:path";

/** Maps the path that a module had in a commit to its current path, if Git detects a rename. */
export function movedModules(commit: string, repository: string): ReadonlyMap<string, string> {
  const words = ["diff", "--find-renames=30%", "-l0", "--name-status", commit, "--", "src", "tools"];
  const changes = execFileSync("git", words, { cwd: repository, encoding: "utf8" });
  const renames = changes.matchAll(/^R\d+\t(.+\.ts)\t(.+)$/gm);
  return new Map(Array.from(renames, ([, from = "", to = ""]) => [from, to]));
}

export function builtPath(source: string): string {
  return source.replace(/^(?:src\/)?(.+)\.ts$/, "build/$1.js");
}

/**
 * Makes the old path of a module, in the working directory, re-export the current module. Otherwise the release's tests would
 * use the old code, whose classes and types do not match the current ones.
 */
export function forwardModule(from: string, to: string): void {
  const reExport = (file: string, target: string): string =>
    `export * from "./${posix.relative(posix.dirname(file), target)}";\n`;
  const built = reExport(builtPath(from), builtPath(to));
  writeFileSync(from, reExport(from, to));
  writeFileSync(builtPath(from), built);
  if (from.startsWith("src/")) writeFileSync(from.replace(/^src(.+)\.ts$/, "build/types$1.d.ts"), built);
}
