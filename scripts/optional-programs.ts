import { spawnSync } from "node:child_process";
import { rmSync } from "node:fs";
import { resolve } from "node:path";

/** Programs that some tests need, and that are not taken from Debian: the package of conda-forge, and the oldest version that will do. */
const PROGRAMS = {
  // Before 4.18, several writers that had all seen the same file could each replace it.
  weed: { condaPackage: "seaweedfs", major: 4, minor: 18, versionArgument: "version" },
  bun: { condaPackage: "bun", major: 1, minor: 3, versionArgument: "--version" },
  deno: { condaPackage: "deno", major: 2, minor: 8, versionArgument: "--version" },
  "docker-compose": { condaPackage: "docker-compose", major: 2, minor: 20, versionArgument: "version" },
} as const;

export type OptionalProgram = keyof typeof PROGRAMS;

/** An unreachable package server must not hold the tests up. */
const INSTALL_MS = 120_000;

export function isOptional(name: string): name is OptionalProgram {
  return Object.hasOwn(PROGRAMS, name);
}

/** The command that starts the program. Undefined: it is missing or too old. */
export function findProgram(name: OptionalProgram): string | undefined {
  const least = PROGRAMS[name];
  return [resolve(folderOf(name), "bin", name), name].find((command) => {
    const { stdout } = spawnSync(command, [least.versionArgument], { encoding: "utf8" });
    // conda-forge builds docker-compose without its version number.
    if (stdout?.trim() === "Docker Compose version dev") return true;
    const [, major, minor] = (/(\d+)\.(\d+)/.exec(stdout ?? "") ?? []).map(Number);
    if (major === undefined || minor === undefined) return false;
    return major > least.major || (major === least.major && minor >= least.minor);
  });
}

/** Why the tests that need the program are skipped when it is not found. */
export function whyMissing(name: OptionalProgram): string {
  const { condaPackage, major, minor } = PROGRAMS[name];
  return `${name} ${major}.${minor} or later is not installed. Put it on the PATH, or install micromamba so that npm test can fetch ${condaPackage} from conda-forge`;
}

/** micromamba needs no rights to install a package into a folder. */
export function installProgram(name: OptionalProgram): void {
  const { condaPackage, major, minor } = PROGRAMS[name];
  const folder = folderOf(name);
  rmSync(folder, { recursive: true, force: true });
  const options = ["--yes", "--quiet", "--override-channels", "-c", "conda-forge", "-p", folder];
  const wanted = `${condaPackage}>=${major}.${minor}`;
  spawnSync("micromamba", ["create", ...options, wanted], { stdio: "ignore", timeout: INSTALL_MS });
}

function folderOf(name: OptionalProgram): string {
  return resolve(".tmp", PROGRAMS[name].condaPackage);
}
