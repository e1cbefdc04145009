import { expect, onTestFinished, test, vi } from "vitest";
import { joinMemory } from "../../../../../src/addons/channels/limits/join-budget.ts";
import { ProcessMemory } from "../../../../../src/kernel/memory/process-memory.ts";
import { serveWithoutSockets } from "../../../../support/channels/channels-connection.ts";
import { Shells } from "../../../../support/clusters/shells.ts";
import { eventually } from "../../../../support/eventually.ts";

const PARAMS = { filter: "x".repeat(5_000) };

async function serve(join: () => boolean | Promise<boolean>, limits = {}) {
  const node = await new Shells("join-budget").start("a");
  const { app, connect, services } = serveWithoutSockets(node, { limits });
  app.channel("notes:*", { join });
  return { node, budget: services.joinBudget, ...connect() };
}

/** Fills the share of joins, and reports that this part of the memory is in use. */
function fill(budget: { used: number; bytes: number }, fraction: number) {
  budget.used += budget.bytes;
  const reading = [{ usedBytes: fraction * budget.bytes, limitBytes: budget.bytes }];
  const read = vi.spyOn(ProcessMemory.prototype, "read").mockReturnValue(reading);
  onTestFinished(() => read.mockRestore());
}

test.each([
  ["refused", "notes:1", () => false, {}],
  ["failed", "notes:1", () => Promise.reject(new Error("no database")), {}],
  ["timed-out", "notes:1", () => new Promise<boolean>(() => {}), { connectMs: 1 }],
  ["unmatched", "unknown", () => true, {}],
  ["too large", "notes:1", () => true, { joinBytes: 100 }],
])("a join releases its parameters (%s)", async (_kind, topic, join, limits) => {
  const { budget, send, transport } = await serve(join, limits);
  send("1", "1", topic, "phx_join", PARAMS);
  await eventually(() => transport.sent.length > 0 && budget.used === 0);
});

test("a close releases started and waiting joins", async () => {
  const { budget, connection, send } = await serve(() => true, { eventsPerSecond: 2 });
  for (let ref = 0; ref < 5; ref += 1) send(ref, ref, `notes:${ref}`, "phx_join", PARAMS);
  expect(budget.used).toBeGreaterThan(20_000);
  connection.closed();
  await eventually(() => budget.used === 0);
});

test("a replaced or left join counts until its callback ends", async () => {
  const verdicts: ((verdict: boolean) => void)[] = [];
  const { budget, connection, send } = await serve(() => new Promise((resolve) => verdicts.push(resolve)));
  send("1", "1", "notes:1", "phx_join", PARAMS);
  const eachBytes = budget.used;
  send("2", "2", "notes:1", "phx_join", PARAMS);
  send("2", "3", "notes:1", "phx_leave", {});
  await eventually(() => verdicts.length === 2 && connection.channels.size === 0);
  expect(budget.used / eachBytes).toBe(2);
  for (const resolve of verdicts) resolve(true);
  await eventually(() => budget.used === 0);
});

test("a full budget refuses other apps' joins, unless their parameters are tiny", async () => {
  const { budget, node } = await serve(() => true);
  fill(budget, 0.8);
  const { connection, send, transport } = serveWithoutSockets(node, { name: "other" }).connect();
  send("1", "1", "room:1", "phx_join", PARAMS);
  expect(transport.take()[0]?.[4]).toMatchObject({ response: { reason: "rate limited" } });
  send("2", "2", "room:1", "phx_join", { since: "x".repeat(50), _recent: 50 });
  await eventually(() => connection.channels.has("room:1"));
});

test.each([
  [0.68, "ok", "ok"],
  [0.72, "error", "ok"],
  [0.8, "error", "error"],
])("with %s of the memory in use, a large join gets %s and a small one %s", async (fraction, ...statuses) => {
  const { budget, send, transport } = await serve(() => true);
  fill(budget, fraction);
  send("1", "1", "notes:1", "phx_join", PARAMS);
  send("2", "2", "notes:2", "phx_join", { token: "x".repeat(1_000) });
  await eventually(() => transport.sent.length === 2);
  expect(transport.take().map((frame) => frame[4])).toMatchObject(statuses.map((status) => ({ status })));
});

test.each([
  ["a token and text outside Latin-1", { token: "x".repeat(3_000), name: "Łukasz" }],
  ["a token and several fields", { token: "x".repeat(3_000), locale: "en", zone: "UTC", tab: 1, since: 0 }],
])("a join with %s is admitted after large ones are refused", async (_kind, params) => {
  const { budget, send, transport } = await serve(() => true);
  fill(budget, 0.72);
  send("1", "1", "notes:1", "phx_join", params);
  await eventually(() => transport.sent.length === 1);
  expect(transport.take()[0]?.[4]).toMatchObject({ status: "ok" });
});

test.each(["€", "\\u20ac"])("a string with %s counts twice, and the other strings once", (wide) => {
  const memoryOf = (name: string) =>
    joinMemory(`[1,1,"notes:1","phx_join",{"token":"${"x".repeat(1_000)}","name":"${name.padEnd(500)}"}]`);
  expect(memoryOf(wide) - memoryOf("E")).toBeCloseTo(500, -1);
});

test("limits.joinsBytes admits joins although memory is short", async () => {
  const { budget, send, transport } = await serve(() => true, { joinsBytes: Number.MAX_SAFE_INTEGER });
  fill(budget, 0.8);
  send("1", "1", "notes:1", "phx_join", PARAMS);
  await eventually(() => transport.sent.length === 1);
  expect(transport.take()[0]?.[4]).toMatchObject({ status: "ok" });
});

test("limits.joinsBytes refuses further joins although memory is free", async () => {
  const joinsBytes = joinMemory(JSON.stringify([1, 1, "notes:1", "phx_join", PARAMS]));
  const { connection, send, transport } = await serve(() => true, { joinsBytes });
  for (const ref of [1, 2]) send(ref, ref, `notes:${ref}`, "phx_join", PARAMS);
  await eventually(() => transport.sent.length === 2);
  expect([...connection.channels.keys()]).toEqual(["notes:1"]);
});

test("a waiting join is refused if memory has become short by its turn", async () => {
  const { budget, connection, send, transport } = await serve(() => true, { eventsPerSecond: 20 });
  for (let ref = 0; ref < 43; ref += 1) send(ref, ref, `notes:${ref}`, "phx_join", PARAMS);
  const started = connection.channels.size;
  fill(budget, 0.8);
  await eventually(() => transport.sent.length === 43);
  expect(started).toBeLessThan(43);
  expect(connection.channels.size).toBe(started);
});

test("lists of records count far less than their estimate", async () => {
  const { budget, send, transport } = await serve(() => true);
  const params = { items: Array.from({ length: 100 }, (_, id) => ({ id, version: 1 })) };
  for (let ref = 0; ref < 30; ref += 1) send(ref, ref, `notes:${ref}`, "phx_join", params);
  await eventually(() => transport.sent.length === 30);
  const estimatedBytes = joinMemory(JSON.stringify([1, 1, "notes:1", "phx_join", params]));
  expect(budget.used / 30).toBeLessThan(0.6 * estimatedBytes);
  expect(budget.used / 30).toBeGreaterThan(8_000);
});
