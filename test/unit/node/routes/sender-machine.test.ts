import { expect, test } from "vitest";
import { makePid, type NodeId, type Pid } from "../../../../src/kernel/ids.ts";
import { type Facts, type Outcome, SenderMachine } from "../../../../src/node/routes/sender-machine.ts";
import type { JobView } from "../../../../src/node/routes/types.ts";

const [A, B] = ["a@1", "b@1"] as [NodeId, NodeId];
const [OLD, NEXT] = [makePid(A, 1), makePid(B, 1)];
const UNPLACED: JobView = { stopping: [], runsOn: [], hasStarted: false, hasCandidate: true };
const FAILED: Outcome = { kind: "failed", error: "no quorum" };

const found = (pid?: Pid, isUp = true): Outcome => ({ kind: "answered", pid, isUp });
const route = (state: "open" | "closing" | "closed") => ({ pid: OLD, node: A, state });

/** Each step changes some facts, and keeps the others. */
function setUp(isStrict = true) {
  const machine = new SenderMachine(isStrict, {
    holdMs: 60_000,
    lookupMs: 5_000,
    vacancyMs: (hasQueuedSends) => (hasQueuedSends ? 1_000 : 20),
  });
  let facts: Facts = {
    nowMs: 0,
    arrivals: 1,
    holder: undefined,
    job: undefined,
    route: undefined,
    isRouteSuspect: false,
    isRouteLeaving: false,
    isDraining: false,
  };
  const step = (change: Partial<Facts> = {}, outcome?: Outcome) => {
    facts = { ...facts, ...change };
    return machine.next(facts, outcome);
  };
  const lookUp = (outcome: Outcome, meanwhile: Partial<Facts> = {}) => {
    expect(step().kind).toBe("lookingUp");
    return step(meanwhile, outcome);
  };
  machine.held();
  return { lookUp, machine, step };
}

test("a lookup applies only to earlier messages", () => {
  const { lookUp } = setUp();
  expect(lookUp(found(), { arrivals: 2 })).toEqual({ kind: "free", upTo: 1 });
  expect(lookUp(found(NEXT))).toMatchObject({ kind: "sending", pid: NEXT, isBacklog: false });
});

test("a lookup is repeated if the job has moved meanwhile", () => {
  expect(setUp().lookUp(found(OLD), { job: { ...UNPLACED, runsOn: [B] } }).kind).toBe("lookingUp");
});

test("failed lookups are paced, and delay a drain for two timeouts", () => {
  const { lookUp, machine } = setUp();
  expect(lookUp(FAILED)).toMatchObject({ kind: "lookupFailed", waitMs: 250 });
  for (const nowMs of [5_000, 10_000]) expect(lookUp(FAILED, { nowMs })).toMatchObject({ waitMs: 0 });
  expect(machine.history.delaysDrainUntilMs).toBe(10_000);
  expect(lookUp(found(NEXT))).toMatchObject({ kind: "sending", isBacklog: true });
  expect(machine.history.delaysDrainUntilMs).toBe(Number.POSITIVE_INFINITY);
});

test("a free name delays a drain for one whole lookup", () => {
  const { lookUp, machine } = setUp();
  lookUp(found(), { isDraining: true });
  expect(machine.history.delaysDrainUntilMs).toBe(Number.POSITIVE_INFINITY);
  lookUp(found(), { nowMs: 2 });
  expect(machine.history.delaysDrainUntilMs).toBe(2);
});

test("each returned send renews the wait for a waiter", () => {
  const { lookUp, machine } = setUp();
  machine.sendReturned(0, true);
  expect(lookUp(found(OLD, false)).kind).toBe("backingOff");
  machine.sendReturned(900, false);
  expect([900, 1_899, 1_900].map((nowMs) => lookUp(found(), { nowMs }).kind)).toEqual([
    "vacant",
    "vacant",
    "free",
  ]);
});

test("sends wait only once after the holder's node has left", () => {
  const { lookUp, machine } = setUp();
  expect(lookUp(found(), { isRouteLeaving: true }).kind).toBe("vacant");
  machine.emptied();
  machine.held();
  expect(lookUp(found(), { nowMs: 20 }).kind).toBe("free");
});

test("a singleton's messages wait for its stop, its successor and the former route", () => {
  const { step } = setUp(false);
  expect(step({ holder: OLD, route: route("open"), job: { ...UNPLACED, stopping: [OLD] } }).kind).toBe(
    "awaitingJob",
  );
  expect(step({ holder: undefined, job: UNPLACED }).kind).toBe("awaitingJob");
  expect(step({ holder: NEXT, job: { ...UNPLACED, runsOn: [B], hasStarted: true } }).kind).toBe(
    "closingRoute",
  );
  expect(step({ route: route("closing") }).kind).toBe("closingRoute");
  expect(step({ route: route("closed") })).toMatchObject({ kind: "sending", pid: NEXT, isBacklog: true });
});

test("a suspect former holder does not block a move", () => {
  expect(setUp().step({ holder: NEXT, route: route("closing"), isRouteSuspect: true }).kind).toBe("sending");
});

test("a holder that keeps refusing is tried less often", () => {
  const { machine, step } = setUp();
  for (const waitMs of [10, 20, 40]) {
    machine.routeRefused(OLD, 0);
    expect(step({ holder: OLD })).toEqual({ kind: "backingOff", waitMs });
  }
  expect(step({ holder: NEXT }).kind).toBe("sending");
});

test("only the time without a holder expires a send", () => {
  const { machine, step } = setUp(false);
  step({ holder: OLD, nowMs: 100_000 });
  step({ holder: undefined, job: UNPLACED, nowMs: 150_000 });
  expect([159_999, 160_000].map((nowMs) => machine.hasExpired(0, nowMs))).toEqual([false, true]);
});

test("a backlog shrinks however fast messages arrive", () => {
  const { step } = setUp();
  expect(step({ holder: NEXT, arrivals: 9_000 })).toMatchObject({ count: 1_000 });
  expect(step({ arrivals: 14_000 })).toMatchObject({ count: 6_000 });
});

test("messages wait out the lease of a job that left in an outage, but not in a crash", () => {
  const { lookUp, step } = setUp();
  step({ job: UNPLACED });
  expect(lookUp(found(OLD, false)).kind).toBe("sending");
  lookUp(FAILED);
  expect(lookUp(found(OLD, false)).kind).toBe("awaitingJob");
});
