import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { freePort } from "../../support/network/free-port.ts";
import { SHORT_LIVED_FLAGS } from "../../support/processes/node-flags.ts";

/**
 * A program that modifies built-in prototypes, as some libraries do. It prints `true` for each value that survives a
 * round trip.
 */
const PROGRAM = `
import { isDeepStrictEqual } from "node:util";
import { z } from "zod";
import { createPresence, createPubSub, embeddedBus, keepBy, startNode } from "./dist/index.js";
import { startService } from "./dist/http.js";
import { memoryLeases } from "./dist/testing.js";

const [change, port] = process.argv.slice(1);
if (change === "added") {
  Array.prototype.last = function () { return this[this.length - 1]; };
  Object.defineProperty(Object.prototype, "should", { get: () => "be", configurable: true });
}
if (change === "frozen") for (const { prototype } of [Object, Array, Function, Map]) Object.freeze(prototype);

const start = (name) => startNode({
  cluster: "intrinsics", name, bus: embeddedBus({ port: Number(port) }), leases: memoryLeases(), secret: ["the secret", "the old one"],
  resolve: keepBy(() => 1), failureDetection: { heartbeatMs: 1_000 }, limits: { callMs: 10_000 }, signal: new AbortController().signal,
});
const [a, b] = [await start("a"), await start("b")];
// On a busy machine, a node may finish starting before the other has heard of it.
while ([a, b].some((node) => node.nodes().length < 2)) await new Promise((resolve) => setTimeout(resolve, 20));
const echo = b.spawn((message) => message, { concurrency: 2 });
const values = [
  { toString: "x", constructor: 1, should: 2, extend: [{}] }, JSON.parse('{"__proto__":1}'), new Map([[{ a: 1 }, new Set([1])]]),
  new TypeError("x"), [1, , 3], new Date(5), { at: new Date(5), list: [/x/g, 10n ** 30n] },
];
const same = [];
for (const value of values) same.push(isDeepStrictEqual(await a.call(echo, value), value));
await b.names.register("constructor", echo, { meta: { valueOf: 1 } });
await b.settled();
same.push(isDeepStrictEqual(a.names.whereis("constructor").meta, { valueOf: 1 }));
same.push((await b.strictNames.register("strict", echo)).isHeld());

const topics = createPubSub(a, { messages: { extend: z.object({ x: z.number() }) } });
const heard = new Promise((resolve) => topics.subscribe("extend", resolve));
topics.broadcast("extend", { x: 1 });
same.push(isDeepStrictEqual(await heard, { x: 1 }));
const presence = createPresence(topics);
presence.track(a.spawn(), "t", "ann", { extend: 1 });
same.push(presence.list("t")["ann"].metas[0].extend === 1 && presence.list("t")["constructor"] === undefined);

const service = await startService(a, { port: 0, tokens: false, limits: { connections: 10 } });
const ask = async (path, body) => {
  const headers = { "content-type": "application/json" };
  const answer = await fetch(service.url + path, body && { method: "POST", headers, body: JSON.stringify(body) });
  return [answer.status, await answer.text()];
};
same.push((await ask("/v1/names/constructor"))[0] === 200, (await ask("/metrics"))[0] === 200);
same.push((await ask("/v1/sessions", { ttlMs: 10_000 }))[0] === 201, (await ask("/v1/sessions", { ttl: 1 }))[0] === 400);
same.push((await ask("/v1/call", { to: { name: "constructor" }, message: { extend: 1 } }))[1] === '{"result":{"extend":1}}\\n');
await service.close();
await Promise.all([a.stop(), b.stop()]);
console.log(JSON.stringify(same));
`;

// Runs concurrently, because each case mostly waits for its nodes to find each other.
test.concurrent.each<[string, string, readonly string[]]>([
  ["nothing is modified (control case)", "none", []],
  ["Array.prototype has an extra method", "added", []],
  ["the common prototypes are frozen", "frozen", []],
  ["Node was started with --frozen-intrinsics", "none", ["--frozen-intrinsics"]],
  ["Node was started with --disable-proto=throw", "none", ["--disable-proto=throw"]],
  ["Node was started with --disable-proto=delete", "none", ["--disable-proto=delete"]],
])("the library works with modified or frozen built-in prototypes: %s", async (_title, change, flags) => {
  const words = [
    ...SHORT_LIVED_FLAGS,
    ...flags,
    "--input-type=module",
    "--eval",
    PROGRAM,
    change,
    String(await freePort()),
  ];
  const { stdout } = await promisify(execFile)(process.execPath, words, { timeout: 300_000 });
  expect(JSON.parse(stdout)).toEqual(Array.from({ length: 16 }, () => true));
});
