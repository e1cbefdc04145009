// Packages that only a benchmark needs. They stay out of package.json, so that `npm ci` does not fetch them.
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join, resolve } from "node:path";

const FOLDER = resolve(".tmp", "bench-peers");

export function installPeers(packages: readonly string[]): void {
  if (packages.every(isInstalled)) return;
  const flags = ["--save-exact", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"];
  execFileSync("npm", ["install", "--prefix", FOLDER, "--loglevel=error", ...flags, ...packages]);
}

/** @param spec such as `@redis/client@5.12.5` */
function isInstalled(spec: string): boolean {
  const at = spec.lastIndexOf("@");
  const manifest = join(FOLDER, "node_modules", spec.slice(0, at), "package.json");
  return existsSync(manifest) && JSON.parse(readFileSync(manifest, "utf8")).version === spec.slice(at + 1);
}

export const requirePeer = createRequire(join(FOLDER, "package.json"));
