import { Writable } from "node:stream";
import { setImmediate } from "node:timers/promises";
import { runInNewContext } from "node:vm";
import { expect, test, vi } from "vitest";
import { warningsToStderr } from "../../../../src/kernel/logging/logger.ts";

const cycle: Record<string, unknown> = { message: "the clue" };
cycle["self"] = cycle;

const ownCause = new Error("the clue");
ownCause.cause = ownCause;

const redacted = new Error("invalid input\n    at line 3: password=hunter2");
// V8 may format the stack only when it is first read.
void redacted.stack;
redacted.message = "(hidden)";

function fail(): never {
  throw new Error("unreadable");
}

function lineOf(error: unknown): string {
  using write = vi.spyOn(process.stderr, "write").mockReturnValue(true);
  warningsToStderr.warn({ pid: "a/1", error }, "Failed.");
  return String(write.mock.calls[0]?.[0]);
}

test.each([
  ["a circular object", cycle],
  ["an object whose toJSON throws", { code: "the clue", toJSON: fail }],
  [
    "an object that cannot be inspected",
    Object.defineProperty({ message: "the clue", toJSON: fail }, Symbol.toStringTag, { get: fail }),
  ],
  ["a symbol", Symbol("the clue")],
  ["an error from another realm", runInNewContext("new Error('the clue')")],
  [
    "the code of an error's cause",
    new Error("", { cause: Object.assign(new Error(), { code: "the clue" }) }),
  ],
  ["an error that is its own cause", ownCause],
])("the default logger prints an unusual error value without losing other fields: %s", (_what, error) => {
  const line = JSON.parse(lineOf(error));
  expect(line).toMatchObject({ message: "Failed.", pid: "a/1" });
  expect(JSON.stringify(line.error)).toContain("the clue");
});

test.each([
  ["a field of a circular object", { headers: { authorization: "hunter2" }, cycle }],
  ["a field that toJSON leaves out", { password: "hunter2", toJSON: () => cycle }],
  ["a member of a set", { tokens: new Set(["hunter2"]) }],
  ["the result of an error's toJSON", Object.assign(new Error(), { toJSON: () => ({ token: "hunter2" }) })],
  [
    "a field of an error with an unreadable cause",
    Object.defineProperty(Object.assign(new Error(), { password: "hunter2" }), "cause", { get: fail }),
  ],
  [
    "the message of an error's cause",
    new Error("bad token", { cause: new SyntaxError("cannot parse hunter2") }),
  ],
  ["a cause's message that looks like a stack", new Error("", { cause: new Error("in:\n    at hunter2") })],
  ["the original message of a redacted cause", new Error("", { cause: redacted })],
  [
    "a cause's code that is a list",
    new Error("", { cause: Object.assign(new Error(), { code: ["hunter2"] }) }),
  ],
])("the default logger does not leak a secret inside an error: %s", (_what, error) => {
  const line = lineOf(error);
  expect(line).toContain("a/1");
  expect(line).not.toContain("hunter2");
});

test("the default logger prints the class and the stack frames of a cause", () => {
  const parseToken = () => new SyntaxError("hunter2");
  const { error } = JSON.parse(lineOf(new Error("bad token", { cause: parseToken() })));
  expect(error).toMatch(/\nCaused by: SyntaxError\n {4}at parseToken /);
});

test.each(["cause", "code", "message"])(
  "the default logger still prints an error's stack if the error.cause.%s getter throws",
  (field) => {
    const cause = Object.defineProperty(new Error(), field, { get: fail });
    const error = new Error("bad token", { cause });
    expect(JSON.parse(lineOf(error)).error).toContain(error.stack);
  },
);

test("the default logger does not expand an object whose JSON would be huge", () => {
  let error = {};
  for (let depth = 0; depth < 17; depth += 1) error = { left: error, right: error };
  expect(JSON.parse(lineOf(error)).error).toBe("an object");
});

test("the default logger raises no uncaught error when standard error is a closed pipe", async () => {
  const closedPipe = new Writable({ write: (_chunk, _encoding, done) => done(new Error("EPIPE")) });
  const listenersAtError: number[] = [];
  closedPipe.emit = (event: string) =>
    event === "error" && listenersAtError.push(closedPipe.listenerCount(event)) > 0;
  using _stderr = vi.spyOn(process, "stderr", "get").mockReturnValue(closedPipe as typeof process.stderr);
  warningsToStderr.warn({}, "First.");
  warningsToStderr.warn({}, "Second.");
  await setImmediate();
  expect(listenersAtError).toEqual([1]);
});

test("the default logger prints only the first four causes of an error", () => {
  let error = new Error("the root cause");
  for (let count = 0; count < 9; count += 1) error = new Error("wrapped", { cause: error });
  expect(lineOf(error).match(/Caused by: /g)).toHaveLength(4);
});
