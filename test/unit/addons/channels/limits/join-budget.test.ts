import { expect, test } from "vitest";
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

test.each([
  ["refused", "notes:1", () => false, {}],
  ["failed", "notes:1", () => Promise.reject(new Error("no database")), {}],
  ["timed-out", "notes:1", () => new Promise<boolean>(() => {}), { connectMs: 1 }],
  ["unmatched", "unknown", () => true, {}],
  ["too large", "notes:1", () => true, { joinBytes: 100 }],
])("a join releases its parameters (%s)", async (_kind, topic, join, limits) => {
  const { budget, send, transport } = await serve(join, limits);
  send("1", "1", topic, "phx_join", PARAMS);
  await eventually(() => transport.sent.length > 0 && budget.usedBytes === 0);
});

test("a close releases started and waiting joins", async () => {
  const { budget, connection, send } = await serve(() => true, { eventsPerSecond: 2 });
  for (let ref = 0; ref < 5; ref += 1) send(ref, ref, `notes:${ref}`, "phx_join", PARAMS);
  expect(budget.usedBytes).toBeGreaterThan(20_000);
  connection.closed();
  await eventually(() => budget.usedBytes === 0);
});

test("a replaced or left join counts until its callback ends", async () => {
  const verdicts: ((verdict: boolean) => void)[] = [];
  const { budget, connection, send } = await serve(() => new Promise((resolve) => verdicts.push(resolve)));
  send("1", "1", "notes:1", "phx_join", PARAMS);
  const eachBytes = budget.usedBytes;
  send("2", "2", "notes:1", "phx_join", PARAMS);
  send("2", "3", "notes:1", "phx_leave", {});
  await eventually(() => verdicts.length === 2 && connection.channels.size === 0);
  expect(budget.usedBytes / eachBytes).toBe(2);
  for (const resolve of verdicts) resolve(true);
  await eventually(() => budget.usedBytes === 0);
});

test("a full budget refuses other apps' joins, unless their parameters are tiny", async () => {
  const { budget, node } = await serve(() => true);
  budget.usedBytes = Number.MAX_SAFE_INTEGER;
  const { connection, send, transport } = serveWithoutSockets(node, { name: "other" }).connect();
  send("1", "1", "room:1", "phx_join", PARAMS);
  expect(transport.take()[0]?.[4]).toMatchObject({ response: { reason: "rate limited" } });
  send("2", "2", "room:1", "phx_join", { since: "x".repeat(50), _recent: 50 });
  await eventually(() => connection.channels.has("room:1"));
});
