import { expect, test, vi } from "vitest";
import { Activation } from "../../../../../../src/features/objects/host/activation/activation.ts";
import { IncomingCall } from "../../../../../../src/features/objects/host/incoming-call.ts";
import { StoreAdmission } from "../../../../../../src/features/objects/host/store/store-admission.ts";
import { FULL } from "../../../../../../src/features/objects/messages.ts";
import type { StoreNeeds } from "../../../../../../src/features/objects/stores/client/store-client.ts";
import { TurnQueue } from "../../../../../../src/features/objects/turn-queue.ts";
import { MissedDeadlines } from "../../../../../../src/runtime/overload/missed-deadlines.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";

const ID = { type: "cart", key: "a", shard: 0 };
const REFUSAL = [FULL, "timeoutMs", 1_000];

/** One running object, whose store is saturated and too slow for any call. */
function setUp() {
  const clock = new VirtualClock();
  const client = {
    isSaturated: true,
    isInTime: vi.fn((_remainingMs: number, _needs: StoreNeeds) => false),
    missed: new MissedDeadlines(),
    countRefusal: vi.fn(),
    saves: { isIdle: false },
  };
  const object = {
    turns: new TurnQueue(),
    isSettled: true,
    state: { definition: { calls: { add: 0, get: 0 } } },
    account: { resume: vi.fn() },
    saver: { saved: 0 as number | undefined, latest: 0, extendDeadline: vi.fn() },
  };
  const activation: Activation = Object.setPrototypeOf(object, Activation.prototype);
  const admission = new StoreAdmission(Object.assign(client, { clock }) as never, () => activation);
  const send = (name = "add") => {
    const call = {
      name,
      caller: { timeoutMs: 1_000, expiresAtMs: clock.now().monotonicMs + 1_000 },
      bytes: 0,
      isHeld: false,
      isWaiting: true,
      isAwaited: () => true,
      answered: Promise.resolve(),
      result: (): unknown => call.answered,
      refuse: vi.fn(),
    };
    if (!admission.refuses(ID, Object.setPrototypeOf(call, IncomingCall.prototype), activation))
      object.turns.push(call as never);
    return call;
  };
  return { client, clock, object, send };
}

test("admission control never delays an object call while the store is not saturated", () => {
  const { client, clock, object, send } = setUp();
  client.isSaturated = false;
  expect([send().isHeld, clock.pending]).toEqual([false, 0]);
  expect(object.saver.extendDeadline).toHaveBeenCalledWith(1_000);
});

test("a call delayed by a slow store runs once the store is fast enough again", () => {
  const { client, clock, object, send } = setUp();
  for (const round of [1, 2]) {
    client.isInTime.mockReturnValue(false);
    const call = send();
    clock.advanceBy(100);
    expect(call.isHeld).toBe(true);
    client.isInTime.mockReturnValue(true);
    clock.advanceBy(50);
    expect([call.isHeld, call.refuse.mock.calls, clock.pending]).toEqual([false, [], 0]);
    expect(object.account.resume).toHaveBeenCalledTimes(round);
  }
});

test("a slow store causes object calls to be refused only after one call has timed out", () => {
  const { client, clock, object, send } = setUp();
  const first = send();
  clock.advanceBy(999);
  const second = send();
  expect(object.turns).toHaveLength(2);
  clock.advanceBy(1);
  for (const call of [first, second, send()]) expect(call.refuse.mock.calls).toEqual([[REFUSAL]]);
  expect([[...object.turns], clock.pending, client.countRefusal.mock.calls.length]).toEqual([[], 0, 1]);
  client.isInTime.mockReturnValue(true);
  expect(send().refuse).not.toHaveBeenCalled();
});

test("a node that refuses calls because its store is slow accepts them again after a quiet period", () => {
  const { clock, send } = setUp();
  send();
  const refusals = [1_000, 999, 999, 1_000].map((afterMs) => {
    clock.advanceBy(afterMs);
    return send().refuse.mock.calls.length;
  });
  expect(refusals).toEqual([1, 1, 1, 0]);
});

test("a call delayed by a slow store leaves the object's queue when its caller gives up", () => {
  const { clock, object, send } = setUp();
  send().isAwaited = () => false;
  clock.advanceBy(50);
  expect([[...object.turns], object.account.resume.mock.calls.length]).toEqual([[], 1]);
  expect(send().refuse).not.toHaveBeenCalled();
});

test.each([
  ["predicts that a method needs a save if its last call changed the object's state", true, 1, true],
  ["expects no save for a method whose last call changed nothing", true, 0, false],
  ["does not attribute a state change to a method if another call ran concurrently", false, 1, false],
])("admission control %s", async (_when, isSettled, latest, save) => {
  const { client, object, send } = setUp();
  object.isSettled = isSettled;
  const { answered } = send("add");
  object.saver.latest = latest;
  await answered;
  send("add");
  send("get");
  expect(client.isInTime.mock.calls.map(([, needs]) => needs.save)).toEqual([false, save, false]);
});

test("admission control assumes that any call to a never-saved object will need a save", () => {
  const { client, object, send } = setUp();
  object.saver.saved = undefined;
  send("get");
  expect(client.isInTime.mock.lastCall).toMatchObject([1_000, { save: true, load: false }]);
});
