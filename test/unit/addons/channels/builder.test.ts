import { EventEmitter } from "node:events";
import { beforeAll, expect, test } from "vitest";
import { z } from "zod";
import { createChannels } from "../../../../src/channels.ts";
import { type ClusterNode, defineObject, InvalidArgumentError } from "../../../../src/index.ts";
import { Shells } from "../../../support/shells.ts";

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

test.each<[string, () => unknown]>([
  ['Unknown option "origin" for createChannels()', () => create({ origin: [] })],
  ["connect", () => create({ connect: undefined })],
  ["path", () => create({ path: "socket" })],
  ["origins", () => create({ origins: "https://a.example" })],
  ["limits.sockets", () => create({ limits: { sockets: 0 } })],
  ["logger", () => create({ logger: {} })],
  ['Unknown option "histroy" for channel()', () => channel({ histroy: true })],
  ["already defined", () => channel({}).channel("a", valid)],
  ["join", () => channel({ join: undefined })],
  ['"reset" in emits is reserved', () => channel({ emits: { reset: Any } })],
  ['"presence_diff" in emits is reserved', () => channel({ emits: { presence_diff: Any } })],
  ['"phx_join" in accepts is reserved', () => channel({ accepts: { phx_join: Any } })],
  ["on.toString", () => channel({ accepts: { toString: Any } })],
  ["on.say has no schema", () => channel({ on: { say() {} } })],
  ["Standard Schema", () => channel({ emits: { said: {} } })],
  ["checked()", () => live({ calls: ["raw"] })],
  ["one of the type's reads", () => live({ read: "none" })],
  ["matches a pattern", () => channel({}).to("b")],
  ["app.listen()", () => create().attach(expressApp as never)],
])("an invalid channel configuration throws an error that mentions: %s", (message, mistake) => {
  expect(mistake).toThrow(InvalidArgumentError);
  expect(mistake).toThrow(message);
});

test("closing the channel server leaks no process or subscription", async () => {
  const { processes, subscriptions } = node.stats();
  await create().close();
  expect(node.stats()).toMatchObject({ processes, subscriptions });
});
