import { expect, test } from "vitest";
import { decodeLeaseHandover, encodeLeaseHandover } from "../../../../src/api/lease-handover.ts";
import { RESERVATION_MS, WAITERS_PER_NAME } from "../../../../src/lease/limits.ts";
import { ServerData } from "../../../../src/lease/memory/data.ts";
import { WaiterQueue } from "../../../../src/lease/memory/queue.ts";
import { acquire, release } from "../../../../src/lease/memory/votes.ts";
import { makeSessionId, type SessionId } from "../../../../src/lease/requests.ts";

const [A, B, C] = [makeSessionId("a", 1), makeSessionId("b", 1), makeSessionId("c", 1)];
const value = new Uint8Array([1, 2]);

function ask(data: ServerData, session: SessionId, name: string, proposal = 1, ticket?: number) {
  return acquire(data, session, { name, claim: 3, proposal, value, ticket });
}

/** Returns server data in which A holds "held", and "free" is reserved for B with C queued behind it. */
function busyServer(): ServerData {
  const data = new ServerData();
  Object.assign(data, { configuration: "settings", seenMs: 100 });
  for (const [index, session] of [A, B, C].entries())
    data.setSession(session, { connection: index + 1, expiresMs: 1_000 + index });
  ask(data, A, "held", 70);
  ask(data, A, "free", 50);
  for (const session of [B, C]) ask(data, session, "free", 1, 0);
  release(data, A, { name: "free", claim: 3, leave: true });
  return data;
}

test("handing a lease server's data to its successor preserves every field", () => {
  const clusters = [
    ["shop", busyServer().dump()],
    ["unused", new ServerData().dump()],
  ] as const;
  expect(decodeLeaseHandover(encodeLeaseHandover({ upMs: 12, clusters }))).toEqual({ upMs: 12, clusters });
});

test("lease data restored on a server with a different clock keeps its remaining time to expiry", () => {
  const data = new ServerData();
  data.load(busyServer().dump(), 5_000);
  expect([data.leftMs(A), data.session(B)?.connection, data.floor, data.maxToken]).toEqual([900, 2, 50, 70]);
  data.seenMs += 50;
  expect(ask(data, C, "free", 1, 2)).toEqual({
    kind: "reserved",
    next: B,
    leftMs: RESERVATION_MS - 50,
    ticket: 2,
    ahead: 1,
  });
});

test("a lease session ends exactly at its expiry time", () => {
  const data = busyServer();
  data.seenMs = 999;
  expect(data.liveVote("held")).toBeDefined();
  data.seenMs = 1_000;
  expect(data.liveVote("held")).toBeUndefined();
});

test("a lease server deletes expired sessions, and never reuses their fencing tokens", () => {
  const data = new ServerData();
  data.setSession(A, { connection: 1, expiresMs: Number.POSITIVE_INFINITY });
  ask(data, A, "kept");
  for (let number = 1; number <= 5_000; number += 1) {
    const session = makeSessionId("short-lived", number);
    data.setSession(session, { connection: 1, expiresMs: data.seenMs + 1 });
    ask(data, session, `name${number}`, number === 1 ? 1_000_000 : 1);
    data.seenMs += 1;
  }
  expect(data.size).toBeLessThanOrEqual(1_024);
  expect(data.liveVote("kept")?.session).toBe(A);
  expect(ask(data, A, "name1")).toMatchObject({
    token: expect.toSatisfy((token: number) => token > 1_000_000),
  });
});

test("a lease server deletes a lease's wait queue when the last waiting client leaves", () => {
  const data = busyServer();
  for (const session of [B, C]) release(data, session, { name: "free", claim: 3, leave: true });
  expect(data.dump().queues).toEqual([]);
});

test("a lease's full wait queue accepts no new client until a queued one has expired", () => {
  const live = new Set([A, B, C]);
  const queue = new WaiterQueue((session) => live.has(session));
  const waiters = Array.from({ length: WAITERS_PER_NAME - 1 }, (_, claim) => ({
    session: A,
    claim,
    ticket: claim + 1,
  }));
  queue.load({ waiters, reservation: undefined }, 0);
  for (const session of [B, C]) queue.enter(session, 1, 0);
  expect([queue.position(B, 1).ticket, queue.position(C, 1)]).toEqual([
    WAITERS_PER_NAME,
    { ticket: undefined, ahead: WAITERS_PER_NAME },
  ]);
  live.delete(B);
  queue.enter(C, 1, 0);
  expect(queue.position(C, 1).ticket).toBe(WAITERS_PER_NAME);
});

test("lease waiters with the same queue number are ordered by session and request id", () => {
  const queue = new WaiterQueue(() => true);
  for (const [session, claim, ticket] of [
    [B, 1, 5],
    [A, 2, 5],
    [A, 1, 5],
    [B, 1, 1],
  ] as const)
    queue.enter(session, claim, ticket);
  expect(queue.dump().waiters).toEqual([
    { session: A, claim: 1, ticket: 5 },
    { session: A, claim: 2, ticket: 5 },
    { session: B, claim: 1, ticket: 5 },
  ]);
});
