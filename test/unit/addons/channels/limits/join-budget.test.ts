import type { IncomingMessage } from "node:http";
import { expect, onTestFinished, test, vi } from "vitest";
import { JoinBudget, joinMemory } from "../../../../../src/addons/channels/limits/join-budget.ts";
import { ProcessMemory } from "../../../../../src/kernel/memory/process-memory.ts";
import { serveWithoutSockets } from "../../../../support/channels/channels-connection.ts";
import { Shells } from "../../../../support/clusters/shells.ts";
import { eventually } from "../../../../support/eventually.ts";

const PARAMS = { filter: "x".repeat(5_000) };

async function serve(join: () => boolean | Promise<boolean>, limits = {}) {
  const node = await new Shells("join-budget").start("a");
  const { app, clients, connect, problems, services } = serveWithoutSockets(node, { limits });
  app.channel("notes:*", { join });
  return { node, clients, connect, problems, budget: services.joinBudget, ...connect() };
}

/** Reports that this part of the memory is in use, including garbage. */
function report({ bytes }: JoinBudget, fraction: number) {
  const reading = [{ usedBytes: fraction * bytes, limitBytes: bytes }];
  const read = vi.spyOn(ProcessMemory.prototype, "read").mockReturnValue(reading);
  onTestFinished(() => read.mockRestore());
  return reading;
}

/** Reports that the parameters of joins take this part of the memory. */
function fill(budget: JoinBudget, fraction: number) {
  budget.used += budget.bytes;
  report(budget, fraction);
}

/** A budget whose last garbage collection left this part of the memory in use. Only the test collects again. */
function budgetAfterCollection(fraction: number) {
  const afterCollection = vi.spyOn(ProcessMemory.prototype, "afterCollection").mockReturnValue();
  onTestFinished(() => afterCollection.mockRestore());
  const budget = new JoinBudget();
  afterCollection.mock.lastCall?.[0](report(budget, fraction));
  return budget;
}

function budgetWithHeap(bytes: number) {
  return Object.defineProperty(budgetAfterCollection(0), "bytes", { value: bytes });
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
  await eventually(() => transport.sent.length > 0 && budget.used === 0 && budget.parts === 1);
});

test("a close releases started and waiting joins", async () => {
  const { budget, connection, send } = await serve(() => true, { eventsPerSecond: 2 });
  for (let ref = 0; ref < 5; ref += 1) send(ref, ref, `notes:${ref}`, "phx_join", PARAMS);
  expect(budget.used).toBeGreaterThan(20_000);
  connection.closed();
  await eventually(() => budget.used === 0 && budget.parts === 0);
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

test("a full budget refuses other apps' joins, even without parameters", async () => {
  const { budget, node } = await serve(() => true);
  fill(budget, 0.93);
  const { connect, problems } = serveWithoutSockets(node, { name: "other" });
  const { send, transport } = connect();
  send("1", "1", "room:1", "phx_join", {});
  expect(transport.take()[0]?.[4]).toMatchObject({ response: { reason: "rate limited" } });
  expect(problems).toEqual([expect.stringContaining("joins take too much memory")]);
});

test("a full budget refuses connections, and serves the open ones", async () => {
  const { budget, clients, send, transport } = await serve(() => true);
  fill(budget, 0.93);
  const request = { headers: {}, socket: {} } as IncomingMessage;
  const query = new URLSearchParams({ vsn: "2.0.0", name: "bob" });
  expect(await clients.admit(request, query, undefined)).toEqual({ kind: "full" });
  send(null, "1", "phoenix", "heartbeat", {});
  expect(transport.take()[0]?.[4]).toMatchObject({ status: "ok" });
});

test("a join is refused if memory has become short during its callback", async () => {
  const { budget, send, transport } = await serve(async () => true);
  send("1", "1", "notes:1", "phx_join", {});
  fill(budget, 0.93);
  await eventually(() => transport.sent.length === 1);
  expect(transport.take()[0]?.[4]).toMatchObject({ response: { reason: "rate limited" } });
});

test("channels fill the memory before the next collection, and leaving makes room at once", () => {
  const budget = budgetAfterCollection(0.41);
  budget.parts += Math.ceil((0.52 * budget.bytes) / 8_000);
  report(budget, 0.921);
  expect(budget.hasRoom(0, undefined)).toBe(false);
  budget.parts = Math.ceil(0.7 * budget.parts);
  expect(budget.hasRoom(0, undefined)).toBe(true);
  budget.parts += 1;
  report(budget, 0.96);
  expect(budget.hasRoom(0, undefined)).toBe(true);
});

test("the program's garbage refuses no join", () => {
  const budget = budgetAfterCollection(0.5);
  budget.used += budget.bytes / 4;
  budget.parts += 100;
  report(budget, 0.99);
  expect(budget.hasRoom(0, undefined)).toBe(true);
});

test.each([
  [0.93, 0.05, true],
  [0.93, 0.06, false],
  [0.8, 0.14, true],
  [0.8, 0.16, false],
  [1, 0.01, true],
])("if the program fills %s of the memory and joins %s, another is admitted: %s", (own, joins, hasRoom) => {
  const budget = budgetAfterCollection(own);
  budget.used += joins * budget.bytes;
  report(budget, own + joins);
  expect(budget.hasRoom(0, undefined)).toBe(hasRoom);
});

test.each([
  [128, 0.77, true],
  [128, 0.79, false],
  [192, 0.89, true],
  [192, 0.9, false],
  [256, 0.91, true],
])(
  "in a heap of %i MiB that parameters have filled to %s, more are admitted: %s",
  (heapMib, share, hasRoom) => {
    const budget = budgetWithHeap(heapMib * 2 ** 20);
    fill(budget, share);
    expect(budget.hasRoom(1_000, undefined)).toBe(hasRoom);
  },
);

test.each([
  [0, 0.8],
  [1_000, 0.33],
  [8_000, 0.24],
])(
  "a small heap admits joins of %i bytes until it is nearly full, while parameters take %s of it",
  (bytes, paramsShare) => {
    const hasRoom = [0.91, 0.93].map((share) => {
      const budget = budgetWithHeap(128 * 2 ** 20);
      budget.used = paramsShare * budget.bytes;
      budget.parts = 10_000;
      report(budget, share);
      return budget.hasRoom(bytes, undefined);
    });
    expect(hasRoom).toEqual([true, false]);
  },
);

test("large joins leave 6 MiB of a small heap to small ones", () => {
  const budget = budgetWithHeap(96 * 2 ** 20);
  fill(budget, 0.73);
  expect([budget.hasRoom(8_000, undefined), budget.hasRoom(1_000, undefined)]).toEqual([false, true]);
});

test.each([
  [0.9, "ok", "ok"],
  [0.912, "error", "ok"],
  [0.93, "error", "error"],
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
  fill(budget, 0.912);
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
  fill(budget, 0.93);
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
  fill(budget, 0.93);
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
