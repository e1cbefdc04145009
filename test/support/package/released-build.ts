import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from "node:fs";
import { isAbsolute, join, resolve } from "node:path";
import { build } from "rolldown";

const COMMIT = "8e3af53";

/** Why release 0.2.0 cannot be built, or undefined if it can. */
export function whyNoRelease(): string | undefined {
  if (spawnSync("git", ["cat-file", "-e", `${COMMIT}^{commit}`]).status === 0) return undefined;
  return "release 0.2.0 is not in this copy's history. Use a full Git clone";
}

/**
 * Builds the main entry point and some others of release 0.2.0 from Git's history, once. They import this repository's packages.
 *
 * @returns the folder of the entry points
 */
export async function buildRelease(...entryPoints: string[]): Promise<string> {
  const folder = resolve(".tmp", ["release", COMMIT, ...entryPoints].join("-"));
  if (existsSync(folder)) return folder;
  mkdirSync(".tmp", { recursive: true });
  const sources = mkdtempSync(`${folder}-`);
  try {
    execFileSync("git", ["archive", "--output", join(sources, "src.tar"), COMMIT, "src"]);
    execFileSync("tar", ["-xf", "src.tar"], { cwd: sources });
    await build({
      input: ["index", ...entryPoints].map((name) => join(sources, "src", `${name}.ts`)),
      external: (id) => !id.startsWith(".") && !isAbsolute(id),
      platform: "node",
      transform: { target: "node20" },
      output: { dir: join(sources, "dist") },
    });
    // An interrupted build leaves no folder that looks complete.
    renameSync(join(sources, "dist"), folder);
  } finally {
    rmSync(sources, { recursive: true });
  }
  return folder;
}
