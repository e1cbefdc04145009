import { writeFileSync } from "node:fs";
import type { Reporter } from "vitest/node";

/** Saves the errors that belong to no test. The JSON report omits them, and accepted failures already set the exit code. */
export default class UnhandledErrors implements Reporter {
  onTestRunEnd(_modules: unknown, errors: readonly { readonly message: string }[], reason: string): void {
    const messages = [...errors.map(({ message }) => message), ...(reason === "interrupted" ? [reason] : [])];
    writeFileSync(
      ".tmp/unhandled-errors.json",
      JSON.stringify(messages.map((what) => ({ file: "test run", what }))),
    );
  }
}
