import { runInNewContext } from "node:vm";
import { expect, test, vi } from "vitest";
import { warningsToStderr } from "../../../src/kernel/logger.ts";

const cycle: Record<string, unknown> = { reason: "the clue" };
cycle["self"] = cycle;

const ownCause = new Error("the clue");
ownCause.cause = ownCause;

function fail(): never {
  throw new Error("unreadable");
}

test.each([
  ["a circular object", cycle],
  ["an object whose toJSON throws", { reason: "the clue", toJSON: fail }],
  [
    "an object that cannot be inspected",
    Object.defineProperty({ message: "the clue", toJSON: fail }, Symbol.toStringTag, { get: fail }),
  ],
  ["a symbol", Symbol("the clue")],
  ["a set", new Set(["the clue"])],
  ["an error from another realm", runInNewContext("new Error('the clue')")],
  ["an error's cause", new Error("fetch failed", { cause: new Error("the clue") })],
  ["an error that is its own cause", ownCause],
])("the default logger prints %s and keeps the other fields", (_what, error) => {
  using write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  warningsToStderr.warn({ pid: "a/1", error }, "Failed.");
  const line = JSON.parse(String(write.mock.calls[0]?.[0]));
  expect(line).toMatchObject({ message: "Failed.", pid: "a/1" });
  expect(JSON.stringify(line.error)).toContain("the clue");
});
