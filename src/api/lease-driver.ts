import type { LeaseDriver, LeaseKind } from "./lease-variables.ts";

/**
 * This module imports no code, so that the build can keep it in a small file. tsx rewrites each file that has an `import()`, and the
 * source map of a large one then makes the first stack trace take a second.
 */
export async function loadDriver(kind: LeaseKind): Promise<LeaseDriver> {
  // Hidden from bundlers, or every bundle would need the optional packages of Redis and PostgreSQL.
  const name = ["rollcall", kind].join("/");
  try {
    if (kind !== "jetstream") return await import(/* webpackIgnore: true */ /* @vite-ignore */ name);
    // esbuild follows this sum, and still writes one file. A literal, also in a conditional, can make others split their output.
    return await import(/* webpackIgnore: true */ /* @vite-ignore */ "rollcall/" + "jetstream");
  } catch (error) {
    const missing = /ioredis|(?<=['"])pg(?=['"])/.exec(String(error))?.[0];
    const remedy = missing
      ? `Run npm install ${missing}`
      : `In a bundle, pass leases: ${kind}Leases(…) to startNode`;
    throw new Error(`${name} cannot be loaded. ${remedy}.`, { cause: error });
  }
}
