import { expect, test } from "vitest";
import { MAX_TOKEN, RESERVATION_MS } from "../../../../src/lease/limits.ts";
import { ServerData } from "../../../../src/lease/memory/data.ts";
import { WaiterQueue } from "../../../../src/lease/memory/queue.ts";
import { MemoryLeaseServer } from "../../../../src/lease/memory/server.ts";
import { acquire, attach, confirm, release } from "../../../../src/lease/memory/votes.ts";
import { type LeaseRequest, makeSessionId, type SessionId } from "../../../../src/lease/requests.ts";

const SETTINGS = { ttlMs: 1_000, clockRateBound: 0, serverStepMs: 0 };
const [A, B, C] = [makeSessionId("a", 1), makeSessionId("b", 1), makeSessionId("c", 1)];
const ITEM = {
  name: "x",
  claim: 1,
  proposal: 1,
  token: 1,
  value: new Uint8Array(),
  ticket: undefined,
  leave: true,
};

/** Sets up a server with a token floor of 100, on which A holds "x" and B has a session. */
function serverInUse() {
  const clock = { nowMs: 10_000 };
  const server = new MemoryLeaseServer({ settings: SETTINGS, now: () => clock.nowMs });
  const ask = (request: LeaseRequest) => server.execute(request, "configuration");
  const askAs = (session: SessionId, kind: "open" | "renew" | "close") =>
    ask({ kind, session, connection: 1 });
  const recover = (floor: number, first: boolean) => {
    const reply = ask({ kind: "status" });
    return ask({ kind: "recover", guard: reply.kind === "guarded" ? reply.guard : "", floor, first });
  };
  recover(100, true);
  for (const session of [A, B]) askAs(session, "open");
  ask({ kind: "acquire", session: A, connection: 1, items: [ITEM] });
  return { clock, server, ask, askAs, recover };
}

function dataWithSessions(): ServerData {
  const data = new ServerData();
  for (const session of [A, B, C]) data.setSession(session, { connection: 1, expiresMs: 1_000 });
  return data;
}

test.each<[string, (fixture: ReturnType<typeof serverInUse>) => void]>([
  ["a restart", ({ server }) => server.restart(server.snapshot())],
  ["a wipe", ({ server }) => server.wipe()],
  [
    "a clock jump",
    ({ ask, clock }) => {
      clock.nowMs -= 1;
      ask({ kind: "status" });
    },
  ],
])("a lease server offers no data to a replacement server right after %s", (_label, disturb) => {
  const fixture = serverInUse();
  expect([fixture.server.isReady, fixture.server.dump()?.votes.length]).toEqual([true, 1]);
  disturb(fixture);
  expect([fixture.server.isReady, fixture.server.dump()]).toEqual([false, undefined]);
});

test("a wiped lease server reports no uptime until it restarts", () => {
  const { ask, clock, server } = serverInUse();
  server.wipe();
  clock.nowMs += 300;
  expect(ask({ kind: "status" })).toMatchObject({ empty: true, needsFloor: true, upMs: 0 });
  server.restart(undefined);
  clock.nowMs += 200;
  expect(ask({ kind: "status" })).toMatchObject({ empty: true, upMs: 200 });
});

test("an empty lease server skips its startup delay only if a client initializes it as never used", () => {
  const { recover, server } = serverInUse();
  server.wipe();
  expect([recover(7, false).kind, recover(7, true)]).toEqual(["guarded", { kind: "ready", maxToken: 7 }]);
});

test("a repeated recovery request does not raise a lease server's minimum fencing token", () => {
  const { ask } = serverInUse();
  expect(ask({ kind: "recover", guard: "1.1", floor: 500, first: true })).toEqual({
    kind: "ready",
    maxToken: 101,
  });
});

test("a snapshot of a lease server's data is not affected by later requests", () => {
  const { ask, askAs, clock, server } = serverInUse();
  const copy = server.snapshot() ?? expect.unreachable();
  clock.nowMs += 100;
  ask({ kind: "release", session: A, connection: 2, items: [ITEM] });
  askAs(B, "close");
  expect([copy.liveVote("x")?.token, copy.session(A)?.connection, copy.leftMs(B)]).toEqual([101, 1, 1_000]);
  expect([copy.floor, copy.maxToken, copy.leftMs(C)]).toEqual([100, 101, 0]);
});

test.each([
  ["to renew a session after a restart, but not after a stall", "renew", "kept"],
  ["to release leases after a restart, but not after a stall", "release", "released"],
  ["to close a session after a restart, but not after a stall", "close", "closed"],
  ["to open a session right after a restart or a stall", "open", "guarded"],
  ["to grant leases right after a restart or a stall", "acquire", "guarded"],
  ["to confirm fencing tokens right after a restart or a stall", "confirm", "guarded"],
  ["to store copies of leases right after a restart or a stall", "attach", "guarded"],
] as const)("a lease server refuses %s", (_label, kind, expected) => {
  const request = { kind, session: A, connection: 1, items: [] };
  const stalled = serverInUse();
  stalled.clock.nowMs += 600;
  const restarted = serverInUse();
  restarted.server.restart(restarted.server.snapshot());
  expect([stalled.ask(request).kind, restarted.ask(request).kind]).toEqual([expected, "guarded"]);
});

test.each([
  ["resumes granting after a stall once all sessions are renewed or closed", 600, "ready"],
  ["whose clock went back grants nothing, even once all sessions are renewed or closed", -1, "guarded"],
])("a lease server %s", (_label, ms, kind) => {
  const { ask, askAs, clock } = serverInUse();
  clock.nowMs += ms;
  expect(askAs(A, "renew")).toMatchObject({ kind: "kept", waitMs: SETTINGS.ttlMs });
  askAs(B, "close");
  askAs(A, "renew");
  expect(ask({ kind: "status" }).kind).toBe(kind);
});

test("a repeated request of a lease's holder is granted again without joining the wait queue", () => {
  const data = dataWithSessions();
  acquire(data, A, ITEM);
  acquire(data, B, { ...ITEM, ticket: 0 });
  expect(acquire(data, A, { ...ITEM, ticket: 0 })).toEqual({ kind: "granted", token: 2 });
  expect(data.queue("x")?.size).toBe(1);
});

test.each([
  ["session", B, 1],
  ["request of the same session", A, 2],
])(
  "another %s cannot confirm, overwrite or release a lease that a server has granted",
  (_label, session, claim) => {
    const data = dataWithSessions();
    acquire(data, A, ITEM);
    acquire(data, C, { ...ITEM, ticket: 0 });
    const item = { ...ITEM, claim, token: 50 };
    expect([confirm, attach, release].map((execute) => execute(data, session, item))).toEqual([
      { kind: "lost" },
      { kind: "lost" },
      { next: undefined },
    ]);
    expect(data.liveVote("x")).toMatchObject({ session: A, claim: 1, token: 1 });
  },
);

test("a lease server keeps a lease's fencing token when the holder confirms a lower one", () => {
  const data = dataWithSessions();
  acquire(data, A, { ...ITEM, proposal: 50 });
  expect([confirm(data, A, ITEM), data.liveVote("x")?.token]).toEqual([{ kind: "stored" }, 50]);
});

test("a lease server grants the maximum fencing token only once", () => {
  const data = dataWithSessions();
  const kinds = [1, 2].map(() => acquire(data, A, { ...ITEM, proposal: MAX_TOKEN }).kind);
  expect(kinds).toEqual(["granted", "exhausted"]);
});

test("a lease reserved for a waiter is refused to another request of the same session", () => {
  const data = dataWithSessions();
  data.getOrCreateQueue("x").enter(B, 1, 0);
  expect(acquire(data, B, { ...ITEM, claim: 2 })).toEqual({
    kind: "reserved",
    next: B,
    leftMs: RESERVATION_MS,
    ticket: undefined,
    ahead: 1,
  });
});

test("granting a lease removes its wait queue if all waiters' sessions have ended", () => {
  const data = dataWithSessions();
  data.getOrCreateQueue("x").enter(B, 1, 0);
  data.closeSession(B);
  expect([acquire(data, A, ITEM).kind, data.queue("x")]).toEqual(["granted", undefined]);
});

test("a lease server's cleanup deletes only the wait queues whose waiters' sessions have all ended", () => {
  const data = dataWithSessions();
  data.getOrCreateQueue("alive").enter(A, 1, 0);
  for (let index = 0; index < 1_020; index += 1) data.getOrCreateQueue(`${index}`).enter(B, 1, 0);
  data.closeSession(B);
  data.getOrCreateQueue("last").enter(A, 1, 0);
  expect(data.dump().queues.length).toBe(1_022);
  data.getOrCreateQueue("new").enter(A, 1, 0);
  expect(data.dump().queues.map(([name]) => name)).toEqual(["alive", "last", "new"]);
});

test("a lease server doubles its cleanup threshold when its table is full of live leases", () => {
  const data = dataWithSessions();
  for (let index = 0; index < 1_500; index += 1) acquire(data, A, { ...ITEM, name: `${index}` });
  const restored = new ServerData();
  restored.load(data.dump());
  expect([restored.size, restored.dump().sweepAt]).toEqual([1_503, 2_048]);
});

test("a client that misses its turn for a lease has its consecutive queued requests skipped together", () => {
  const queue = new WaiterQueue(() => true);
  for (const [claim, session] of [A, A, B, A].entries()) queue.enter(session, claim, 0);
  const turns = [0, RESERVATION_MS - 1, RESERVATION_MS].map((nowMs) => queue.reserve(nowMs));
  expect(turns).toMatchObject([
    { waiter: { claim: 0 }, leftMs: RESERVATION_MS },
    { waiter: { claim: 0 }, leftMs: 1 },
    { waiter: { claim: 2 }, leftMs: RESERVATION_MS },
  ]);
  expect(queue.position(A, 3)).toEqual({ ticket: 4, ahead: 1 });
});

test("a lease stays reserved for the first waiter until that waiter, not another, leaves the queue", () => {
  const queue = new WaiterQueue(() => true);
  for (const claim of [1, 2, 3]) queue.enter(A, claim, 0);
  queue.reserve(0);
  queue.leave(A, 2);
  expect(queue.dump().reservation).toEqual({ index: 0, untilMs: RESERVATION_MS });
  queue.leave(A, 1);
  expect(queue.dump()).toEqual({ waiters: [{ session: A, claim: 3, ticket: 3 }], reservation: undefined });
});

test("a waiter that moves to the front of a lease's queue gets the full time to take the lease", () => {
  const queue = new WaiterQueue(() => true);
  queue.enter(A, 1, 5);
  queue.reserve(0);
  queue.enter(B, 1, 2);
  expect(queue.dump().reservation?.index).toBe(1);
  expect(queue.reserve(100)).toMatchObject({ waiter: { session: B }, leftMs: RESERVATION_MS });
});
