import { spawnSync } from "node:child_process";
import { rmSync } from "node:fs";
import { join, resolve } from "node:path";
import { unpackPackages } from "./debian-packages.ts";

/** Programs that some tests need, and that are not installed on the machine: their package, and the oldest version that will do. */
const PROGRAMS = {
  // Before 4.18, several writers that had all seen the same file could each replace it.
  weed: { from: "conda-forge", name: "seaweedfs", major: 4, minor: 18, versionArgument: "version" },
  bun: { from: "conda-forge", name: "bun", major: 1, minor: 3, versionArgument: "--version" },
  deno: { from: "conda-forge", name: "deno", major: 2, minor: 8, versionArgument: "--version" },
  // An LTS release. Later major versions may be none.
  node: { from: "conda-forge", name: "nodejs", major: 24, minor: 11, versionArgument: "--version" },
  "node-26": { from: "conda-forge", name: "nodejs", major: 26, minor: 0, versionArgument: "--version" },
  "docker-compose": {
    from: "conda-forge",
    name: "docker-compose",
    major: 2,
    minor: 20,
    versionArgument: "version",
  },
  actionlint: { from: "conda-forge", name: "actionlint", major: 1, minor: 7, versionArgument: "-version" },
  // The package of conda-forge has only the server.
  promtool: { from: "Debian", name: "prometheus", major: 2, minor: 42, versionArgument: "--version" },
} as const;

export type OptionalProgram = keyof typeof PROGRAMS;

/** An unreachable package server must not hold the tests up. */
const QUIETLY = { stdio: "ignore", timeout: 120_000 } as const;

/** Fetches the missing programs into `.tmp/`, where it can. The tests of the others are skipped. */
export function provideOptionalPrograms(): void {
  for (const program of Object.keys(PROGRAMS) as OptionalProgram[])
    if (findProgram(program) === undefined) installProgram(program);
}

/** The command that starts the program. Undefined: it is missing or too old. */
export function findProgram(program: OptionalProgram): string | undefined {
  const least = PROGRAMS[program];
  const installed = join(folderOf(program), least.from === "Debian" ? "usr/bin" : "bin", commandOf(program));
  return [installed, commandOf(program)].find((command) => {
    const { stdout } = spawnSync(command, [least.versionArgument], { encoding: "utf8" });
    // conda-forge builds docker-compose without its version number.
    if (stdout?.trim() === "Docker Compose version dev") return true;
    const [, major, minor] = (/(\d+)\.(\d+)/.exec(stdout ?? "") ?? []).map(Number);
    if (major === undefined || minor === undefined) return false;
    return major > least.major || (major === least.major && minor >= least.minor);
  });
}

/** Why the tests that need the program are skipped when it is not found. */
export function whyMissing(program: OptionalProgram): string {
  const { from, name, major, minor } = PROGRAMS[program];
  const remedy = from === "Debian" ? "use a system with apt" : "install micromamba";
  return `${commandOf(program)} ${major}.${minor} or later is not installed. Put it on the PATH, or ${remedy} so that npm run test:all can fetch ${name} from ${from}`;
}

/** Puts the program into a folder, which needs no rights and starts no service. Does nothing without the package manager. */
function installProgram(program: OptionalProgram): void {
  const { from, name, major, minor } = PROGRAMS[program];
  const folder = folderOf(program);
  rmSync(folder, { recursive: true, force: true });
  if (from === "conda-forge") {
    const options = ["--yes", "--quiet", "--override-channels", "-c", from, "-p", folder];
    const below = name === "nodejs" ? `,<${major + 1}` : "";
    spawnSync("micromamba", ["create", ...options, `${name}>=${major}.${minor}${below}`], QUIETLY);
    return;
  }
  // Newer releases have moved the program into a package of its own name.
  unpackPackages([name], folder);
  if (findProgram(program) === undefined) unpackPackages([program], folder);
}

/** A suffix such as `-26` marks a second version of a program. */
function commandOf(program: OptionalProgram): string {
  return program.replace(/-\d+$/, "");
}

function folderOf(program: OptionalProgram): string {
  return resolve(".tmp", program.replace(commandOf(program), PROGRAMS[program].name));
}
