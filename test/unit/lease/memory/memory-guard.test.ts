import { expect, test } from "vitest";
import { MemoryLeaseServer } from "../../../../src/lease/memory/server.ts";
import { type LeaseRequest, makeSessionId } from "../../../../src/lease/requests.ts";

const SETTINGS = { ttlMs: 1_000, clockRateBound: 0, serverStepMs: 0 };
const GUARD_MS = SETTINGS.ttlMs;

/** Sets up a server that is in use, with tokens above 100. */
function setUp() {
  let nowMs = 10_000;
  const server = new MemoryLeaseServer({ settings: SETTINGS, now: () => nowMs });
  const ask = (request: LeaseRequest) => server.execute(request, "configuration");
  const statusAfter = (ms: number) => {
    nowMs += ms;
    return ask({ kind: "status" });
  };
  const recover = (floor: number, first: boolean) => {
    const reply = statusAfter(0);
    return ask({ kind: "recover", guard: reply.kind === "guarded" ? reply.guard : "", floor, first });
  };
  recover(100, true);
  return { server, ask, statusAfter, recover };
}

test.each([
  ["pauses granting if its clock goes backwards", -1, "guarded"],
  ["keeps granting if no time passes", 0, "ready"],
  ["keeps granting if exactly half a TTL passes", SETTINGS.ttlMs / 2, "ready"],
  ["pauses granting if more than half a TTL passes", SETTINGS.ttlMs / 2 + 1, "guarded"],
])("a lease server %s between two requests", (_label, ms, kind) => {
  expect(setUp().statusAfter(ms).kind).toBe(kind);
});

test("a lease server resumes granting by itself some time after a clock jump", () => {
  const { statusAfter } = setUp();
  expect(statusAfter(-1)).toMatchObject({ waitMs: GUARD_MS, ageMs: 0, needsFloor: false, empty: false });
  expect(statusAfter(400)).toMatchObject({ waitMs: GUARD_MS - 400, ageMs: 400 });
  expect([400, 199, 1].map((ms) => statusAfter(ms).kind)).toEqual(["guarded", "guarded", "ready"]);
});

test("setting a lease server's clock back does not revive an expired session", () => {
  const { ask, statusAfter } = setUp();
  const inSession = { session: makeSessionId("a", 1), connection: 1 };
  ask({ kind: "open", ...inSession });
  for (const ms of [400, 400, 400, -400]) statusAfter(ms);
  expect(ask({ kind: "renew", ...inSession }).kind).toBe("guarded");
});

test("session renewals do not shorten the time a lease server stops granting after clock jumps", () => {
  const { ask, statusAfter } = setUp();
  const inSession = { session: makeSessionId("a", 1), connection: 1 };
  ask({ kind: "open", ...inSession, session: makeSessionId("expires early", 1) });
  statusAfter(450);
  ask({ kind: "open", ...inSession });
  statusAfter(600);
  ask({ kind: "renew", ...inSession });
  statusAfter(600);
  expect(ask({ kind: "renew", ...inSession })).toMatchObject({ kind: "kept", waitMs: GUARD_MS });
});

test("a lease server that restarts with its data never issues lower fencing tokens", () => {
  const { server, statusAfter, recover } = setUp();
  server.restart(server.snapshot());
  expect(recover(5, true)).toMatchObject({ kind: "guarded", needsFloor: true, upMs: 0 });
  for (const ms of [500, 499]) statusAfter(ms);
  expect(recover(5, false).kind).toBe("guarded");
  expect(statusAfter(1)).toMatchObject({ kind: "guarded", waitMs: 0, upMs: GUARD_MS });
  expect(recover(5, false)).toEqual({ kind: "ready", maxToken: 100 });
  expect(server.dump()?.floor).toBe(100);
});

test.each([
  ["acquiring a lease extends the client's session on the server", "acquire", "kept"],
  ["copying a lease to a server extends the client's session there", "attach", "kept"],
  ["confirming a fencing token does not extend the client's lease session", "confirm", "noSession"],
  ["releasing a lease does not extend the client's session on the server", "release", "noSession"],
] as const)("%s", (_label, kind, expected) => {
  const { ask, statusAfter } = setUp();
  const inSession = { session: makeSessionId("a", 1), connection: 1 };
  ask({ kind: "open", ...inSession });
  statusAfter(400);
  ask({ kind, ...inSession, items: [] });
  for (const ms of [400, 400]) statusAfter(ms);
  expect(ask({ kind: "renew", ...inSession }).kind).toBe(expected);
});
