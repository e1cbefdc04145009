import Fastify from "fastify";
import { type LoggerOptions, pino, stdSerializers } from "pino";
import { beforeEach, expect, test, vi } from "vitest";
import { type Logger, safeLogger } from "../../../../src/kernel/logging/logger.ts";
import { simulate } from "../../../../src/testing.ts";

const lines: Record<string, unknown>[] = [];
const stream = { write: (line: string) => void lines.push(JSON.parse(line)) };
const error = Object.assign(new TypeError("no card"), { code: "CARD" });
const printed = { type: "TypeError", message: "no card", stack: error.stack, code: "CARD" };

beforeEach(() => void lines.splice(0));

test.each<[string, () => Logger]>([
  ["pino", () => pino({}, stream)],
  ["a child of pino", () => pino({}, stream).child({ part: "cluster" })],
  ["Fastify's logger", () => Fastify({ logger: { stream } }).log],
])("%s prints a handler's error", async (_name, create) => {
  await simulate({
    seeds: 1,
    nodes: 1,
    options: { logger: create() },
    async workload(sim) {
      for (const node of sim.nodes)
        node.send(
          node.spawn(() => Promise.reject(error)),
          "pay",
        );
      await sim.sleep(10);
    },
  });
  expect(lines).toContainEqual(expect.objectContaining({ msg: "A handler threw an error.", error: printed }));
});

test.each<[string, LoggerOptions, number]>([
  ["the default base", {}, 2],
  ["a base without pid", { base: { hostname: "web-1" } }, 1],
])("pino with %s logs a process's pid, and adds its own only by default", async (_name, options, count) => {
  const texts: string[] = [];
  await simulate({
    seeds: 1,
    nodes: 1,
    options: { logger: pino(options, { write: (line) => void texts.push(line) }) },
    async workload(sim) {
      for (const node of sim.nodes) {
        const failing = node.spawn(() => Promise.reject(error));
        node.send(failing, "pay");
        await sim.sleep(10);
        const line = texts.find((text) => text.includes(`"pid":"${failing.pid}"`));
        expect(line?.match(/"pid":/g)).toHaveLength(count);
      }
    },
  });
});

test("pino prints errors in any field, but only in Rollcall's lines", () => {
  const logger = pino({}, stream);
  safeLogger(logger).warn({ reason: error, error: "text" }, "ours");
  logger.warn({ reason: error }, "theirs");
  expect(lines[0]).toMatchObject({ reason: printed, error: "text" });
  expect(lines[1]?.["reason"]).toEqual({ code: "CARD" });
});

const identify = (value: unknown) => (value === error ? "original" : "changed");

test.each<[string, LoggerOptions]>([
  ["serializer", { serializers: { error: identify } }],
  ["errorKey serializer", { errorKey: "error", serializers: { err: identify } }],
  ["formatter", { formatters: { log: (details) => ({ error: identify(details["error"]) }) } }],
])("a user's pino %s decides how an error is printed", (_name, options) => {
  safeLogger(pino(options, stream).child({})).warn({ error }, "failed");
  expect(lines).toMatchObject([{ error: "original" }]);
});

test("a custom logger gets the original error", () => {
  const log = vi.fn();
  safeLogger({ debug: log, info: log, warn: log, error: log }).warn({ error }, "failed");
  expect(log.mock.lastCall?.[0].error).toBe(error);
});

test.each([
  ["a cause's message", new Error("failed", { cause: new Error("hunter2") })],
  ["a field that toJSON hides", Object.assign(new Error("failed"), { key: "hunter2", toJSON: () => ({}) })],
  ["a redacted field", Object.assign(new Error("failed"), { request: { token: "hunter2" } })],
])("pino does not print %s", (_name, thrown) => {
  safeLogger(pino({ redact: ["error.request"] }, stream)).warn({ error: thrown }, "failed");
  expect(lines).toMatchObject([{ error: { message: "failed" } }]);
  expect(JSON.stringify(lines)).not.toContain("hunter2");
});

test.each(["error.token", "*.token"])("pino redacts %s once, also if toJSON renames it", (path) => {
  class LoginError extends Error {
    token = "hunter2";
    toJSON() {
      return { credentials: this.token };
    }
  }
  const censor = (value: unknown) => `${String(value).length} characters`;
  const logger = safeLogger(pino({ redact: { paths: [path], censor } }, stream));
  logger.warn({ error: new LoginError("refused") }, "failed");
  logger.warn({ error: Object.assign(new Error("refused"), { token: "hunter2" }) }, "failed");
  expect(lines).toMatchObject([
    { error: { message: "refused" } },
    { error: { message: "refused", token: "7 characters" } },
  ]);
  expect(JSON.stringify(lines)).not.toContain("hunter2");
});

test.each([
  ["error.stack", { ...printed, stack: "[Redacted]" }],
  ["error", "[Redacted]"],
])("pino redacts %s, including the added fields", (path, expected) => {
  safeLogger(pino({ redact: [path] }, stream)).warn({ error }, "failed");
  expect(lines[0]?.["error"]).toEqual(expected);
});

test.each<[string, LoggerOptions, object]>([
  ["redacted", { redact: ["error.message"] }, {}],
  ["removed", { redact: { paths: ["*.message"], remove: true } }, {}],
  ["replaced by toJSON", {}, { toJSON: () => ({ message: "Internal error" }) }],
  ["overwritten", {}, { message: "Internal error" }],
])("the added stack does not repeat a message that is %s", (_name, options, fields) => {
  const thrown = new Error("hunter2");
  expect(thrown.stack).toContain("hunter2");
  safeLogger(pino(options, stream)).warn({ error: Object.assign(thrown, fields) }, "failed");
  expect(lines).toMatchObject([{ error: { stack: expect.stringContaining("pino.test.ts") } }]);
  expect(JSON.stringify(lines)).not.toContain("hunter2");
});

const request = () => ({ config: { token: "hunter2", url: "/pay" } });
const brief = ({ message }: Error) => ({ message });

test.each<[string, LoggerOptions]>([
  ["redact", { redact: ["err.config.token"] }],
  ["redact with remove", { redact: { paths: ["err.config"], remove: true } }],
  ["redact beside a rule for error", { redact: ["err.config.token", "error.code"] }],
  [
    "redact beside a serializer for error",
    { redact: ["err.config"], serializers: { error: stdSerializers.err } },
  ],
  ["redact for its own errorKey", { errorKey: "failure", redact: ["failure.config.token"] }],
  ["serializer", { serializers: { err: brief } }],
  [
    "formatter",
    { formatters: { log: (line) => (line["err"] ? { err: brief(line["err"] as Error) } : line) } },
  ],
])("a program's pino %s for errors also applies to Rollcall's lines", (_name, options) => {
  const logger = safeLogger(pino(options, stream).child({}));
  logger.warn({ error: Object.assign(new Error("failed"), request()) }, "an error");
  logger.warn({ error: { message: "failed", ...request() } }, "a plain object");
  expect(lines).toMatchObject([{ error: { message: "failed" } }, { error: { message: "failed" } }]);
  expect(JSON.stringify(lines)).not.toContain("hunter2");
});

test("pino applies the rules for err and for error together, and keeps other fields", () => {
  const thrown = Object.assign(new Error("failed"), request(), { code: "CARD" });
  safeLogger(pino({ redact: ["err.config.token", "error.code"] }, stream)).warn({ error: thrown }, "failed");
  expect(lines).toMatchObject([
    { error: { code: "[Redacted]", config: { token: "[Redacted]", url: "/pay" } } },
  ]);
});

test("pino does not print the fields of an assigned cause", () => {
  const cause = Object.assign(new Error("refused"), request());
  safeLogger(pino({}, stream)).warn({ error: Object.assign(new Error("failed"), { cause }) }, "failed");
  expect(lines).toMatchObject([{ error: { stack: expect.stringContaining("Caused by: Error") } }]);
  expect(JSON.stringify(lines)).not.toContain("hunter2");
});

test("a serializer that throws hides the error, but does not cost the line", () => {
  const err = ({ response }: { response: { status: number } }) => ({ status: response.status });
  safeLogger(pino({ serializers: { err } }, stream)).warn({ error }, "failed");
  expect(lines).toMatchObject([{ msg: "failed", error: "(hidden)" }]);
});
