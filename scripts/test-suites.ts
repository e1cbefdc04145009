import { readdirSync } from "node:fs";
import { sep } from "node:path";

/** `quick` is `npm test`. `rest` is what `npm run test:all` adds to it: the files named `*.slow.test.ts`. */
export type Suite = "quick" | "rest" | "all";

export function filesOf(suite: Suite): readonly string[] {
  return (
    readdirSync("test", { recursive: true, encoding: "utf8" })
      .map((path) => path.replaceAll(sep, "/"))
      // Next.js takes about 400 MB, so only `npm run test:next` runs its tests.
      .filter((path) => path.endsWith(".test.ts") && !path.startsWith("next/"))
      .map((path) => `test/${path}`)
      .filter((file) => suite === "all" || suite === suiteOf(file))
  );
}

function suiteOf(file: string): Suite {
  return file.endsWith(".slow.test.ts") ? "rest" : "quick";
}

/** The project `unit` needs only Node.js. The project `real` starts servers and OS processes. */
export function projectOf(file: string): "unit" | "real" {
  return /^test\/(unit|style)\//.test(file) ? "unit" : "real";
}
