import { describe, expect, test, vi } from "vitest";
import { PidLookup } from "../../../../../src/features/objects/caller/pid-lookup.ts";
import { UnhostedTypes } from "../../../../../src/features/objects/caller/unhosted-types.ts";
import { callerFor } from "../../../../../src/features/objects/host/activation/outgoing-calls.ts";
import { VALUE } from "../../../../../src/features/objects/messages.ts";
import { FailureStreak } from "../../../../../src/features/objects/stores/client/queue.ts";
import { hookTurn, isForOnStop, type Turn } from "../../../../../src/features/objects/turn.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";

describe("diagnostics", () => {
  function setUp() {
    const clock = new VirtualClock();
    const events: unknown[] = [];
    const types = new UnhostedTypes({
      core: { clock },
      spawn: () => ({ exit: () => events.push("exit") }),
      members: {
        join: (_group: string, _process: object, names: string[]) => events.push({ join: names }),
        update: (_group: string, _process: object, names: string[]) => events.push({ update: names }),
      },
    } as never);
    return { clock, events, types };
  }

  test("an object type that no node hosts is reported for five minutes after each call to it", () => {
    const { clock, events, types } = setUp();
    for (let round = 0; round < 2; round += 1) {
      types.add("order");
      clock.advanceBy(1_000);
      types.add("cart");
      clock.advanceBy(299_000);
      expect(events.splice(0)).toEqual([{ join: ["order"] }, { update: ["cart", "order"] }]);
      clock.advanceBy(2_000);
      expect([events.splice(0), clock.pending]).toEqual([[{ update: ["cart"] }, "exit"], 0]);
    }
  });

  test("only the 16 most recently called unhosted object types are reported", () => {
    const { clock, events, types } = setUp();
    for (const type of "abcdefghijklmnopaq") types.add(type);
    expect(clock.pending).toBe(1);
    clock.advanceBy(1_000);
    expect(events).toEqual([{ join: [..."acdefghijklmnopq"] }]);
  });
});

describe("finding an object", () => {
  function setUp() {
    const clock = new VirtualClock();
    const routes = { hasHosts: true, submit: vi.fn() };
    const abort = new AbortController();
    const lookup = new PidLookup({ core: { clock } } as never, routes as never, 0, "a", abort.signal);
    return { abort, clock, found: lookup.run(), lookup, routes };
  }

  test("a pid lookup is retried after a lost reply, and leaves no timer", async () => {
    const { clock, found, lookup } = setUp();
    expect(lookup.onError(new Error("No reply"))).toBe(true);
    lookup.onReply({ kind: VALUE, value: "pid" });
    expect([await found, lookup.isDone(), clock.pending]).toEqual(["pid", true, 0]);
  });

  test("a pid lookup gives up within a second of the last hosting node leaving", async () => {
    const { clock, found, lookup, routes } = setUp();
    clock.advanceBy(3_000);
    expect(lookup.isDone()).toBe(false);
    routes.hasHosts = false;
    clock.advanceBy(1_000);
    expect([lookup.isDone(), clock.pending]).toEqual([true, 0]);
    expect(await found).toBeUndefined();
  });

  test("an aborted pid lookup is not retried, and stops checking for hosts", () => {
    const { abort, clock, lookup } = setUp();
    abort.abort();
    clock.advanceBy(1_000);
    expect([lookup.onError(new Error("No reply")), clock.pending]).toEqual([false, 0]);
  });
});

describe("calls between objects", () => {
  const CALLEE = { type: "stock", key: "b" };
  const turnOf = (name: string, parts: Partial<Turn> = {}): Turn =>
    hookTurn(name, { run: vi.fn(), fail: vi.fn(), ...parts });

  function setUp(turn: Turn) {
    const object = {
      id: { type: "cart", key: "a" },
      pid: "pid",
      account: { mayRunOnStopSoon: false },
      turn,
      outgoingCalls: new Map(),
      callsMade: 0,
    };
    return { caller: callerFor(object as never, { checkReachable: vi.fn() }, turn), object };
  }

  test("each outgoing call has its own number, and is tracked until it ends", () => {
    const { caller, object } = setUp(turnOf("add"));
    const [first, second] = [caller.begin(CALLEE), caller.begin({ type: "stock", key: "c" })];
    expect(first.chain).not.toEqual(second.chain);
    first.end();
    expect([...object.outgoingCalls.values()]).toEqual([["stock", "c"]]);
  });

  test("calls from onStop get priority when memory is short, unlike calls from other handlers", () => {
    const turns = [turnOf("onStop"), turnOf("onAlarm"), turnOf("onStop", { caller: {} as never })];
    expect(turns.map((turn) => isForOnStop(setUp(turn).caller.begin(CALLEE)))).toEqual([true, false, false]);
  });

  test.each([
    ["gets memory priority if its object is", true],
    ["gets no memory priority unless its object is", false],
  ])("a timer's call %s close to eviction", (_, mayRunOnStopSoon) => {
    const { caller, object } = setUp(turnOf("add"));
    Object.assign(object, { turn: turnOf("next"), account: { mayRunOnStopSoon } });
    expect(caller.begin(CALLEE)).toMatchObject({ chain: [], isForOnStop: mayRunOnStopSoon });
    expect(object.outgoingCalls.size).toBe(0);
  });
});

test("a store's consecutive failures are counted until it answers", () => {
  const streak = new FailureStreak();
  streak.record({ failure: "first" }, 1);
  streak.record({ failure: "second" }, 2);
  expect(streak).toMatchObject({ times: 2, last: "second", atMs: 2 });
  streak.record({ answer: undefined }, 3);
  expect(streak).toMatchObject({ times: 0, last: undefined });
});
