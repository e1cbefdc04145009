// Packages that only a benchmark needs. They stay out of package.json, so that `npm ci` does not fetch them.
import { execFileSync } from "node:child_process";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";

const FOLDER = resolve(".tmp", "bench-peers");

export function installPeers(packages: readonly string[]): void {
  if (packages.length === 0) return;
  const flags = ["--save-exact", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"];
  execFileSync("npm", ["install", "--prefix", FOLDER, "--loglevel=error", ...flags, ...packages]);
}

export const requirePeer = createRequire(join(FOLDER, "package.json"));
