import { expect, test, vi } from "vitest";
import { IncomingCall } from "../../../../../../src/features/objects/host/incoming-call.ts";
import {
  replyDeadline,
  StartingObject,
} from "../../../../../../src/features/objects/host/starts/starting-object.ts";
import { StoreAdmission } from "../../../../../../src/features/objects/host/store/store-admission.ts";
import { FULL, NOT_STARTED } from "../../../../../../src/features/objects/messages.ts";
import { MissedDeadlines } from "../../../../../../src/runtime/overload/missed-deadlines.ts";
import { no, setUpMemory, yes } from "../../eviction/memory-fakes.ts";

const ID = { type: "cart", key: "a", shard: 0 };

test.each([
  ["500 ms before the call times out", 5_000, 0, 4_500],
  ["at 80% of the call's timeout if that timeout is short", 1_000, 0, 800],
  ["1.25 round trips before a distant caller times out", 5_000, 800, 4_000],
  ["no sooner than halfway through the timeout", 1_000, 800, 500],
  ["in the past if the call has already timed out", -100, 800, -100],
])("the deadline for answering a queued call is %s", (_, expiresAtMs, roundTripMs, expected) => {
  expect(replyDeadline({ expiresAtMs, node: "b" } as never, { to: () => roundTripMs } as never, 0)).toBe(
    expected,
  );
});

function setUp() {
  const { clock, memory } = setUpMemory();
  return {
    clock,
    memory,
    starting: new StartingObject(ID, {
      clock,
      memory,
      probe: vi.fn(),
      hasOnStop: true,
      loader: undefined,
      stoppingSinceMs: undefined,
    }),
  };
}

test.each([
  ["that the store is slow", undefined, undefined, "Its store is slow"],
  ["the store's error", new Error("denied"), undefined, "denied"],
  ["the running hook rather than an earlier error", new Error("denied"), "onStart", "cart.onStart"],
])("a call that times out while its object starts reports %s", (_, failure, hook, message) => {
  const { clock, starting } = setUp();
  const refuse = vi.fn();
  starting.add({ answerByMs: 100, chain: [], isAwaited: yes, perform: no, refuse });
  starting.failure = failure;
  if (hook !== undefined) starting.enterHook(hook);
  clock.advanceBy(100);
  expect(refuse.mock.calls).toMatchObject([[[NOT_STARTED, { message: expect.stringContaining(message) }]]]);
  expect([[...starting.turns], starting.isRunningHook]).toEqual([[], hook !== undefined]);
});

test("a starting object checks for deadlocks only once another object calls it", () => {
  const { clock, starting } = setUp();
  const seen = [[], [["cart", "b", "p", 1]]].map((chain) => {
    starting.add({ chain: chain as never, isAwaited: yes, perform: no, refuse: no });
    return [starting.isNested(), clock.pending];
  });
  starting.end();
  expect([seen, clock.pending, starting.hasOnStop, starting.name()]).toEqual([
    [
      [false, 0],
      [true, 1],
    ],
    0,
    true,
    "cart a",
  ]);
});

/** A call that is held back, because the store is too slow to load its object. */
function holdCall() {
  const { clock, starting } = setUp();
  const client = { isSaturated: true, isInTime: vi.fn(no), missed: new MissedDeadlines() };
  const caller = { timeoutMs: 1_000, expiresAtMs: 1_000 };
  const call = {
    name: "add",
    caller,
    answerByMs: 800,
    isHeld: false,
    bytes: 0,
    isWaiting: true,
    isAwaited: yes,
    refuse: vi.fn(),
  };
  const request = Object.setPrototypeOf(call, IncomingCall.prototype);
  new StoreAdmission({ ...client, clock } as never, () => starting).refuses(ID, request, undefined);
  starting.turns.push(request);
  return { call, client, clock, starting };
}

test("a call waiting for an overloaded store to load its object is refused at its timeout", () => {
  const { call, client, clock, starting } = holdCall();
  expect(client.isInTime.mock.calls).toMatchObject([[1_000, { load: true, save: false, hasWaited: false }]]);
  client.isInTime.mockReturnValue(true);
  clock.advanceBy(999);
  expect(call.isHeld).toBe(true);
  clock.advanceBy(1);
  expect([call.refuse.mock.calls, [...starting.turns], clock.pending]).toEqual([
    [[[FULL, "timeoutMs", 1_000]]],
    [],
    0,
  ]);
});

test.each([
  ["well before its deadline does not count", 700, false],
  ["at the last moment counts", 799, true],
])("a call that an overloaded store serves %s as a missed deadline", (_, afterMs, isMissed) => {
  const { call, client, clock, starting } = holdCall();
  clock.advanceBy(afterMs);
  call.isWaiting = false;
  starting.turns.shift();
  clock.advanceBy(50);
  expect([client.missed.covers(1_000, afterMs + 50), call.refuse.mock.calls, clock.pending]).toEqual([
    isMissed,
    [],
    0,
  ]);
});

test("a call is not refused for store overload once it has stopped waiting for the store", () => {
  const { call, clock } = holdCall();
  call.isHeld = false;
  clock.advanceBy(1_000);
  expect([call.refuse.mock.calls, clock.pending]).toEqual([[], 0]);
});
