import { relative } from "node:path";
import { fileURLToPath } from "node:url";
import { inject } from "vitest";

const ROOT = fileURLToPath(new URL("../..", import.meta.url));

/** What a source of a program was compiled to: `tsconfig.json` here names it. */
export function programOf(source: URL): string {
  return `${inject("programs")}/${relative(ROOT, fileURLToPath(source)).replace(/\.ts$/, ".js")}`;
}

/** The bundled copy of a program in `dist`, such as `cli/main.js`. It starts in half the time. */
export function shippedProgram(path: string): string {
  return `${inject("programs")}/dist/${path}`;
}
