import { expect, test, vi } from "vitest";
import { z } from "zod";
import {
  ABANDONED,
  EVICTED_WITH_ENTRIES,
} from "../../../../../../src/features/objects/host/activation/warnings.ts";
import type { CallLink } from "../../../../../../src/features/objects/messages.ts";
import type { Self } from "../../../../../../src/features/objects/types.ts";
import { deferred } from "../../../../../../src/runtime/waiting/waits.ts";
import { activate, hang, microtasks, recordOf, setTo } from "./activation-fakes.ts";

type Stage = Awaited<ReturnType<typeof activate>>;
const CHAIN = [["stock", "b", "other", 1] as unknown as CallLink];

function track(promise: Promise<unknown>): { isDone: boolean } {
  const progress = { isDone: false };
  void promise.then(() => Object.assign(progress, { isDone: true }));
  return progress;
}

test.each<[string, (stage: Stage) => unknown, object]>([
  [
    "has nothing to do is idle",
    () => undefined,
    { isIdle: true, isQuiet: true, isSettled: true, isCurrent: true },
  ],
  ["runs a call is not idle", ({ call }) => call(hang), { isIdle: false, isQuiet: false, isSettled: false }],
  [
    "has a queued call is not idle",
    ({ call }) => call(hang, { isHeld: true }),
    { isIdle: false, isQuiet: false, turns: { length: 1 } },
  ],
  [
    "has a reply waiting for a save is not idle",
    ({ call }) => call(setTo(2)),
    { isIdle: false, isQuiet: true, isSettled: false, saver: { waiting: 1 } },
  ],
  [
    "has an unsaved change is not idle",
    ({ activation }) => activation.saver.change(recordOf(2)),
    { isIdle: false, isQuiet: true, saver: { waiting: 0 } },
  ],
  [
    "is watched is not idle",
    ({ activation }) => Object.assign(activation, { waitingReads: { size: 1 } }),
    { isIdle: false, isSettled: true },
  ],
  [
    "is stopping does not count as idle",
    ({ activation }) => activation.stop("idle"),
    { isIdle: false, isSettled: false, isCurrent: true },
  ],
  [
    "has stopped is no longer the current instance",
    ({ activation }) => activation.abandon(),
    { isEnding: true, isCurrent: false },
  ],
  [
    "runs on a shard's former owner is no longer the current instance",
    ({ host }) => Object.assign(host.ownership, { owns: () => false }),
    { isCurrent: false },
  ],
])("an object that %s", async (_label, prepare, expected) => {
  const stage = await activate({}, recordOf(1));
  prepare(stage);
  expect(stage.activation).toMatchObject(expected);
});

test.each([
  ["is not evicted if its alarm is less than 2 s away", 1_999, []],
  ["can be evicted if its alarm is 2 s away", 2_000, ["idle"]],
])("an object %s", async (_, afterMs, reasons) => {
  const { activation, call, host, reply, warnings } = await activate(
    { onAlarm: () => undefined },
    recordOf(1),
  );
  call((self) => self.alarm(afterMs));
  expect(activation.evict()).toBe(false);
  await reply();
  expect(activation.evict()).toBe(reasons.length > 0);
  expect([host.deactivate.mock.calls.map(([, why]) => why), warnings]).toEqual([reasons, []]);
});

test("a due alarm does not protect an object from eviction if it has no onAlarm handler", async () => {
  const { activation, call, warnings } = await activate({}, recordOf(1, 1));
  call((self) => self.pid);
  expect([activation.evict(), warnings.at(-1)]).toEqual([true, EVICTED_WITH_ENTRIES]);
});

test("an object does not run a call after its node has lost the shard", async () => {
  const { activation, call, host } = await activate({}, recordOf(1));
  host.ownership.owns = () => false;
  expect([call(setTo(2)), activation.turns.length, host.deactivate.mock.calls[0]?.[1]]).toEqual([
    [],
    1,
    "moved",
  ]);
});

test("a node at its memory limit refuses the first call to a new in-memory object", async () => {
  const { call, cluster } = await activate({}, undefined, false);
  const admits = vi.spyOn(cluster.memory, "admitsStoreless").mockReturnValue(false);
  expect([call(setTo(1)), cluster.counts.refusedStarts]).toEqual([[{ refusal: cluster.memory.refusal }], 1]);
  admits.mockReturnValueOnce(true);
  expect([call(() => "first"), call(() => "second")]).toEqual([["first"], ["second"]]);
});

test("each call marks its object as used when it begins and when it ends", async () => {
  const { activation, call, clock, host, pass } = await activate({}, recordOf(1));
  const work = deferred<void>();
  const unusedMs = () => clock.now().monotonicMs - activation.usedAtMs;
  await pass(100);
  call(() => work.promise);
  expect([unusedMs(), host.runningTurns]).toEqual([0, 1]);
  await pass(100);
  work.resolve();
  await microtasks();
  expect([unusedMs(), host.runningTurns]).toEqual([0, 0]);
  await pass(100);
  expect([activation.runUnqueued("look", () => "seen"), unusedMs()]).toEqual(["seen", 0]);
});

test.each(["resolve", "reject"] as const)(
  "a call gets one reply, with an unknown outcome, if its method %ss after the object has stopped",
  async (end) => {
    const { activation, call, host, pass, process, queued } = await activate({}, recordOf(1));
    const work = deferred<unknown>();
    let context: Self<unknown> | undefined;
    const replies = call((self) => {
      context = self;
      self.state = self.pid;
      return work.promise;
    });
    call(hang, { chain: CHAIN });
    activation.outgoingCalls = new Map([[["cart", "a", "pid", 1] as never, ["stock", "b"]]]);
    activation.abandon();
    expect(() => context?.state).toThrow("after the call had ended");
    work[end](new Error("late"));
    await pass(1_000);
    expect([replies, queued, host.runningTurns]).toEqual([[{ outcome: "unknown" }], [], 0]);
    expect([process.exit.mock.calls.length, host.probe.mock.calls, context?.signal.aborted]).toEqual([
      1,
      [],
      true,
    ]);
  },
);

test("a stopping object aborts its running call after 10 s, and stops waiting for it a second later", async () => {
  const onStop = vi.fn();
  const { activation, call, pass, warnings } = await activate({ onStop }, recordOf(1));
  call(hang);
  const stop = track(activation.stop("moved"));
  await pass(9_999);
  expect(activation.signal.aborted).toBe(false);
  await pass(1);
  await pass(999);
  expect([activation.signal.reason.name, stop.isDone]).toEqual(["AbortError", false]);
  await pass(1);
  expect([stop.isDone, warnings, onStop.mock.calls]).toEqual([true, [ABANDONED], []]);
});

test("an object that is stopped twice runs onStop once, with the first reason", async () => {
  const seen: unknown[] = [];
  const onStop = (self: Self<unknown>, why: string) => {
    self.state = 2;
    seen.push(why, activation.isEnding);
  };
  const { activation, pass } = await activate({ onStop }, recordOf(1));
  const stop = track(Promise.all([activation.stop("idle"), activation.stop("moved")]));
  await microtasks();
  // The hook itself also waits for its save.
  await pass(10_000);
  await pass(9_999);
  expect([seen, stop.isDone]).toEqual([["idle", true], false]);
  await pass(1);
  expect([stop.isDone, activation.saver.isClosed]).toEqual([true, true]);
});

test("onStop does not run if the node stops while the hook is still queued", async () => {
  const onStop = vi.fn();
  const { activation, cluster } = await activate({ onStop }, recordOf(1));
  cluster.core.runQueue.runOrWait = (run) => {
    activation.abandon();
    return run();
  };
  await activation.stop("idle");
  expect(onStop).not.toHaveBeenCalled();
});

test("an object with an invalid state skips onStop, because it never started", async () => {
  const onStop = vi.fn();
  const { activation } = await activate({ onStop, schema: z.string() }, recordOf(1));
  await activation.stop("idle");
  expect(onStop).not.toHaveBeenCalled();
});

test("a stopping object runs its queued after-save callbacks before it exits", async () => {
  const { activation, cluster } = await activate({}, recordOf(1));
  const turn = deferred<void>();
  cluster.core.runQueue.runOrWait = () => turn.promise;
  activation.deferredEffects = 1;
  const stop = track(activation.stop("idle"));
  await microtasks();
  expect(activation.isCurrent).toBe(true);
  turn.resolve();
  await microtasks();
  expect([stop.isDone, activation.isCurrent]).toEqual([true, false]);
});

test.each(["stop", "abandon"] as const)(
  "an alarm does not fire once %s() has ended its object",
  async (end) => {
    const { activation, call, pass } = await activate({ onAlarm: hang, onStop: hang }, recordOf(1), false);
    call((self) => self.alarm(100));
    void activation[end]("idle");
    await pass(100);
    expect([...activation.turns]).toEqual([]);
  },
);

test("an object that never had a state deletes its ownership record from the store when it stops", async () => {
  const { activation, reply, written } = await activate();
  const stop = track(activation.stop("idle"));
  await microtasks();
  await reply();
  expect([written, stop.isDone]).toEqual([["deleted"], true]);
});

test("an object's settled() waits until its running call has ended and the store has answered the save", async () => {
  const { activation, call, reply } = await activate({}, recordOf(1));
  const work = deferred<void>();
  call((self) => work.promise.then(() => setTo(2)(self)));
  const settled = track(activation.settled());
  await microtasks();
  work.resolve();
  await microtasks();
  expect(settled.isDone).toBe(false);
  await reply({ answer: "superseded" });
  expect(settled.isDone).toBe(true);
});

test.each([
  ["a changed state reports that it took effect", 2, true],
  ["an unchanged state reports no effect", 1, false],
])("a call that throws after saving %s", async (_label, state, hasSaved) => {
  const { call } = await activate({}, recordOf(1), false);
  const replies = call(async (self) => {
    self.state = state;
    await self.save();
    throw new Error("no");
  });
  await microtasks();
  expect(replies).toEqual([{ error: new Error("no"), hasSaved }]);
});

test("a save during onAlarm keeps the alarm due until the handler returns", async () => {
  const work = deferred<void>();
  const onAlarm = async (self: Self<unknown>) => {
    self.state = 2;
    await self.save();
    await work.promise;
  };
  const { activation, pass } = await activate({ onAlarm }, recordOf(1, 1), false);
  await pass(0);
  expect(activation.saver.saved?.alarmMs).toBe(1);
  work.resolve();
  await microtasks();
  expect([activation.saver.saved?.alarmMs, activation.alarm.pendingMs]).toEqual([undefined, undefined]);
});

test("the warning about a failed onAlarm says that the hook will run again", async () => {
  const { pass, warnings } = await activate(
    { onAlarm: () => Promise.reject(new Error("no")) },
    recordOf(1, 1),
  );
  await pass(0);
  expect(warnings).toEqual(["onAlarm of an object threw an error. It runs again later."]);
});
