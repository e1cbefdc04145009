import { relative } from "node:path";
import { fileURLToPath } from "node:url";
import { inject } from "vitest";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

/** Returns the path of a test program's compiled file. The source must be listed in this folder's `tsconfig.json`. */
export function programOf(source: URL): string {
  return `${inject("programs")}/${relative(ROOT, fileURLToPath(source)).replace(/\.ts$/, ".js")}`;
}

/** Returns the bundled copy of a program in `dist`, such as `cli/main.js`. The bundle starts in half the time. */
export function shippedProgram(path: string): string {
  return `${inject("programs")}/dist/${path}`;
}
