import { expect, test } from "vitest";
import { readEnvironment } from "../../../src/cli/environment.ts";
import { loggerOf } from "../../../src/cli/open-node.ts";
import { safeLogger } from "../../../src/kernel/logging/logger.ts";

test("the CLI logs a library error with its stack and its cause", () => {
  const lines: string[] = [];
  const logger = loggerOf(readEnvironment({}, {}), { write: (line) => void lines.push(line) });
  const error = new TypeError("the request failed", { cause: new Error("the socket is gone") });
  safeLogger(logger).error({ error, path: "/v1/names" }, "a request failed");
  const logged = JSON.parse(lines.join(""));
  expect(logged).toMatchObject({ msg: "a request failed", path: "/v1/names", error: { type: "TypeError" } });
  expect(logged.error.stack).toMatch(/^TypeError: the request failed\n +at /);
  expect(logged.error.stack).toContain("\nCaused by: Error\n");
});
