import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { expect, test } from "vitest";
import { CORE, LAYERS } from "./layers.ts";

/**
 * Do not meet this limit by removing comments, checks or blank lines. Move code that not every node needs out of the
 * core.
 */
const MAX_CORE_LINES = 43_200;

function linesIn(folder: string): number {
  const path = fileURLToPath(new URL(`../../src/${folder}`, import.meta.url));
  return readdirSync(path, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => readFileSync(join(entry.parentPath, entry.name), "utf8").split("\n").length - 1)
    .reduce((sum, lines) => sum + lines, 0);
}

test("the library's core folders stay within their line limit", () => {
  const folders = [...LAYERS].filter(([, layer]) => layer <= CORE);
  expect(folders.reduce((sum, [folder]) => sum + linesIn(folder), 0)).toBeLessThanOrEqual(MAX_CORE_LINES);
});
