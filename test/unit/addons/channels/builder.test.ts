import { EventEmitter } from "node:events";
import { beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { createChannels } from "../../../../src/channels.ts";
import { type ClusterNode, defineObject, InvalidArgumentError } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const Any = z.object({});
const Counter = defineObject("counter", {
  state: () => ({}),
  calls: { raw() {} },
  reads: { all: (state) => state },
});
/** Mimics the result of `express()`: a function with the methods of an event emitter. */
const expressApp = Object.assign(() => {}, EventEmitter.prototype, { listen() {} });
const valid = { accepts: {}, emits: {}, join: () => true, on: {} };

let node: ClusterNode;

beforeAll(async () => {
  node = await new Shells("builder").start("a");
});

const create = (options: object = {}) => createChannels(node, { connect: () => ({ id: "ann" }), ...options });
const channel = (options: object) => create().channel("a", { ...valid, ...options });
const live = (options: object) =>
  create().live("a:*", Counter, { join: () => true, read: "all", ...options });

test.each<[string, string, () => unknown]>([
  ["an unknown server option", 'Unknown option "origin" for createChannels()', () => create({ origin: [] })],
  ["a missing connect callback", "connect", () => create({ connect: undefined })],
  ["a path without a leading slash", "path", () => create({ path: "socket" })],
  ["allowed origins that are not a list", "origins", () => create({ origins: "https://a.example" })],
  ["a socket limit of zero", "limits.sockets", () => create({ limits: { sockets: 0 } })],
  ["a logger without methods", "logger", () => create({ logger: {} })],
  ["a misspelled channel option", 'Unknown option "histroy" for channel()', () => channel({ histroy: true })],
  ["a channel that is defined twice", "already defined", () => channel({}).channel("a", valid)],
  ["a missing join callback", "join", () => channel({ join: undefined })],
  [
    'the reserved event name "reset"',
    '"reset" in emits is reserved',
    () => channel({ emits: { reset: Any } }),
  ],
  [
    'the reserved event name "presence_diff"',
    '"presence_diff" in emits is reserved',
    () => channel({ emits: { presence_diff: Any } }),
  ],
  [
    'the reserved event name "phx_join"',
    '"phx_join" in accepts is reserved',
    () => channel({ accepts: { phx_join: Any } }),
  ],
  ["an accepted event without a handler", "on.toString", () => channel({ accepts: { toString: Any } })],
  ["an event handler without a schema", "on.say has no schema", () => channel({ on: { say() {} } })],
  ["an invalid schema", "Standard Schema", () => channel({ emits: { said: {} } })],
  ["an exposed method without argument validation", "checked()", () => live({ calls: ["raw"] })],
  ["an unknown read method", "one of the type's reads", () => live({ read: "none" })],
  ["a topic that matches no channel", "matches a pattern", () => channel({}).to("b")],
  [
    "an Express app passed instead of an HTTP server",
    "app.listen()",
    () => create().attach(expressApp as never),
  ],
])("the WebSocket channel API throws a descriptive error for %s", (_label, message, mistake) => {
  expect(mistake).toThrow(InvalidArgumentError);
  expect(mistake).toThrow(message);
});

test("closing the channel server leaks no process or subscription", async () => {
  const { processes, subscriptions } = node.stats();
  await create().close();
  expect(node.stats()).toMatchObject({ processes, subscriptions });
});

test("an argument error thrown by the library has the exported InvalidArgumentError as its constructor", () => {
  expect(() => defineObject("", undefined as never)).toThrow(
    expect.objectContaining({ constructor: InvalidArgumentError }),
  );
});
