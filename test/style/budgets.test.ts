import { readdirSync, readFileSync } from "node:fs";
import { join, relative } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";

/**
 * The most lines that each folder may have: its size, rounded up to the next hundred. Lower a budget when its folder shrinks. Raising
 * one needs a reason in the commit. Never meet one by cutting reasons, checks or blank lines.
 */
const BUDGETS: Readonly<Record<string, number>> = {
  src: 300,
  "src/bus": 3_900,
  "src/addons/channels": 5_900,
  "src/cli": 4_600,
  "src/clients": 1_400,
  "src/global": 5_800,
  "src/groups": 900,
  "src/addons/http": 12_300,
  "src/kernel": 4_000,
  "src/lease": 8_000,
  "src/machine": 2_000,
  "src/monitor": 3_900,
  "src/node": 9_200,
  "src/features/objects": 18_700,
  "src/addons/otel": 300,
  "src/features/pubsub": 600,
  "src/replication": 1_400,
  "src/resolve": 200,
  "src/runtime": 5_300,
  "src/addons/socket-io": 2_500,
  "src/testing": 2_700,
  "src/addons/web": 100,
  "src/wire": 3_400,
  test: 95_300,
  tools: 19_500,
};

const root = fileURLToPath(new URL("../../", import.meta.url));

function linesByFolder(): Map<string, number> {
  const lines = new Map<string, number>();
  for (const top of ["src", "tools", "test"])
    for (const entry of readdirSync(join(root, top), { recursive: true, withFileTypes: true })) {
      if (!entry.isFile()) continue;
      const file = join(entry.parentPath, entry.name);
      const folder = /^src\/[^/]+(?=\/)/.exec(relative(root, file))?.[0] ?? top;
      lines.set(folder, (lines.get(folder) ?? 0) + readFileSync(file, "utf8").split("\n").length - 1);
    }
  return lines;
}

test("every folder is within its line budget", () => {
  const lines = linesByFolder();
  expect([...lines.keys()].sort()).toEqual(Object.keys(BUDGETS).sort());
  expect([...lines].filter(([folder, count]) => count > (BUDGETS[folder] ?? 0))).toEqual([]);
});
