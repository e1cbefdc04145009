import Fastify from "fastify";
import { type LoggerOptions, pino } from "pino";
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

test.each(["error.token", "*.token"])("pino redacts %s once, before toJSON renames it", (path) => {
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
    { error: { message: "refused", credentials: "7 characters" } },
    { error: { message: "refused", token: "7 characters" } },
  ]);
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

test("a censor that throws on the added fields does not cost the line", () => {
  const censor = (value: unknown) => ({ code: (value as typeof error).code.toLowerCase() });
  safeLogger(pino({ redact: { paths: ["error"], censor } }, stream)).warn({ error }, "failed");
  expect(lines).toMatchObject([{ error: { code: "card" } }]);
});
