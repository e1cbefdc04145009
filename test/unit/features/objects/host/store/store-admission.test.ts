import { expect, test, vi } from "vitest";
import { Activation } from "../../../../../../src/features/objects/host/activation/activation.ts";
import { IncomingCall } from "../../../../../../src/features/objects/host/incoming-call.ts";
import { StoreAdmission } from "../../../../../../src/features/objects/host/store/store-admission.ts";
import type { StoreNeeds } from "../../../../../../src/features/objects/stores/client/store-client.ts";
import { TurnQueue } from "../../../../../../src/features/objects/turn-queue.ts";
import { MissedDeadlines } from "../../../../../../src/runtime/overload/missed-deadlines.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";

const ID = { type: "cart", key: "a", shard: 0 };

/** One running object, whose store is saturated and too slow for any call. */
function setUp() {
  const clock = new VirtualClock();
  const client = {
    isSaturated: true,
    isInTime: vi.fn((_remainingMs: number, _needs: StoreNeeds) => false),
    missed: new MissedDeadlines(),
    saves: { isIdle: false },
  };
  const object = {
    turns: new TurnQueue(),
    isSettled: true,
    state: { definition: { calls: { add: 0, get: 0 } } },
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
