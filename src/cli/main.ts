#!/usr/bin/env node
/*
 * Entry point of the `rollcall` command. The CLI is imported dynamically, because its packages are optional dependencies of the
 * library, and a missing package should produce a readable message.
 */
import { realClock } from "../kernel/time/real-clock.ts";
import { StandardStreams } from "./standard-streams.ts";

const FORCE_EXIT_MS = 2_000;

const streams = new StandardStreams();
try {
  const { run } = await import("./program.ts");
  process.exitCode = await streams.finish(await run(process.argv.slice(2)));
  // Force an exit in case a connection to a hung server is still open.
  realClock.after(FORCE_EXIT_MS, () => process.exit());
} catch (error) {
  if ((error as NodeJS.ErrnoException).code !== "ERR_MODULE_NOT_FOUND") throw error;
  process.stderr.write(
    `rollcall: A package is missing. Run npm install --include=optional. (${(error as Error).message})\n`,
  );
  process.exitCode = 1;
}
