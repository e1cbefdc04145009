import { describe, test } from "vitest";
import { findProgram, type OptionalProgram, whyMissing } from "../../scripts/optional-programs.ts";
import { skippedTitle } from "../../scripts/skipped.ts";

/** Defines a suite that is skipped if a reason is given. The run's summary then shows the reason. */
export function describeUnless(reason: string | undefined, title: string, tests: () => void): void {
  if (reason === undefined) describe(title, tests);
  else describe.skip(skippedTitle(title, reason), tests);
}

/** Defines a suite that is skipped if an external program is not installed. The tests get the program's command. */
export function describeWith(name: OptionalProgram, title: string, tests: (command: string) => void): void {
  const command = findProgram(name);
  describeUnless(command === undefined ? whyMissing(name) : undefined, title, () => tests(command ?? name));
}

/** Defines a test that is skipped on other systems, for example because it uses a loopback address besides 127.0.0.1. */
export function testOnLinux(title: string, run: () => Promise<void>): void {
  const isLinux = process.platform === "linux";
  test.runIf(isLinux)(isLinux ? title : skippedTitle(title, "they need Linux"), run);
}
