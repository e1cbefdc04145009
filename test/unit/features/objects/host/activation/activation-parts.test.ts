import { expect, test } from "vitest";
import type { Cluster } from "../../../../../../src/features/objects/cluster.ts";
import { isNear, ObjectAlarm } from "../../../../../../src/features/objects/host/activation/alarm.ts";
import { SaveTracker } from "../../../../../../src/features/objects/host/activation/save-tracker.ts";
import type { Saver } from "../../../../../../src/features/objects/host/activation/saver.ts";
import { nextTurn, refusalOf } from "../../../../../../src/features/objects/host/activation/turn-backlog.ts";
import { WaitingReads } from "../../../../../../src/features/objects/host/activation/waiting-reads.ts";
import { FULL, NOT_OWNER, WATCHED } from "../../../../../../src/features/objects/messages.ts";
import { hasRoom } from "../../../../../../src/features/objects/queue-capacity.ts";
import { hookTurn } from "../../../../../../src/features/objects/turn.ts";
import { TurnQueue } from "../../../../../../src/features/objects/turn-queue.ts";
import {
  formatVersion,
  isOlder,
  isSameVersion,
  type Version,
} from "../../../../../../src/features/objects/version.ts";
import { SeededRandom } from "../../../../../../src/kernel/random.ts";
import { MAX_TIMER_MS } from "../../../../../../src/kernel/time/clock.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";

function trackSaves() {
  const tracker = new SaveTracker(undefined);
  const outcomes: string[] = [];
  const change = (): void => {
    tracker.change({ version: 1, state: Uint8Array.of(1) });
    tracker.whenSaved(
      () => outcomes.push("saved"),
      (outcome) => outcomes.push(outcome),
    );
  };
  change();
  tracker.begin();
  change();
  return { change, outcomes, tracker };
}

test("when the store confirms a save, only the changes included in that save are acknowledged", () => {
  const { outcomes, tracker } = trackSaves();
  expect(tracker.begin()).toBeUndefined();
  tracker.confirm();
  expect([outcomes, tracker.isSaved, tracker.saved === tracker.latest]).toEqual([["saved"], false, false]);
  expect(tracker.begin()?.seq).toBe(2);
  tracker.confirm();
  expect([outcomes.length, tracker.savedSeq, tracker.begin()]).toEqual([2, 2, undefined]);
});

test.each([
  ["after the store refused it is reported as not saved", true, false, "unsaved"],
  ["after the store refused its retry has an unknown outcome", true, true, "unknown"],
  ["without a refusal from the store has an unknown outcome", false, false, "unknown"],
])("a save abandoned %s", (_label, isRefused, isRetried, outcome) => {
  const { change, outcomes, tracker } = trackSaves();
  if (isRetried) tracker.recordRetry();
  tracker.abandon(isRefused);
  change();
  expect([outcomes, tracker.begin()]).toEqual([[outcome, "unsaved", "unsaved"], undefined]);
});

function setUpAlarm() {
  const clock = new VirtualClock();
  const rung: number[] = [];
  const alarm = new ObjectAlarm(
    { clock, onAlarm: () => rung.push(clock.now().monotonicMs), warn() {} },
    undefined,
  );
  const turn = alarm.turn(
    () => "ran",
    () => true,
  );
  return { alarm, clock, rung, startMs: clock.now().wallMs, turn };
}

test("an alarm beyond the maximum timer delay fires on time, and a replaced alarm never fires", () => {
  const { alarm, clock, rung, startMs } = setUpAlarm();
  alarm.set(startMs + 1);
  alarm.set(startMs + MAX_TIMER_MS + 5);
  expect(clock.pending).toBe(1);
  clock.advanceBy(MAX_TIMER_MS + 4);
  expect(rung).toHaveLength(0);
  clock.advanceBy(1);
  expect(rung).toHaveLength(1);
});

test("an object's alarm counts as imminent when it is due in less than 40 s", () => {
  const { clock, startMs } = setUpAlarm();
  const times = [startMs + 39_999, startMs + 40_000, undefined];
  expect(times.map((atMs) => isNear(clock, atMs))).toEqual([true, false, false]);
});

test("postponing an alarm cancels its queued run", () => {
  const { alarm, clock, startMs, turn } = setUpAlarm();
  alarm.set(startMs + 1);
  expect([turn.run(undefined as never), alarm.atMs]).toEqual([undefined, startMs + 1]);
  clock.advanceBy(1);
  expect([turn.run(undefined as never), alarm.atMs, alarm.pendingMs]).toEqual([
    "ran",
    undefined,
    startMs + 1,
  ]);
  alarm.endTurn();
  expect(alarm.pendingMs).toBeUndefined();
});

test("the alarm backoff doubles after each failed onAlarm, and resets on success", () => {
  const { alarm, clock, startMs, turn } = setUpAlarm();
  const pauseAfterFailure = (): number => {
    alarm.set(startMs);
    turn.fail(new Error("no"), false);
    return (clock.nextAtMs ?? 0) - clock.now().monotonicMs;
  };
  expect([pauseAfterFailure(), pauseAfterFailure()]).toEqual([2_000, 4_000]);
  turn.answer(undefined as never);
  expect(pauseAfterFailure()).toBe(2_000);
});

test("a request that waits for an object to change is answered exactly once", () => {
  const clock = new VirtualClock();
  const activation = {
    id: { type: "t", key: "k", shard: 7 },
    saver: { savedSeq: 1, turn: 1n } as Saver,
    isCurrent: true,
    isSettled: true,
    usedAtMs: 0,
    account: { markUsed: () => undefined },
    state: { ensureSavedForRead: () => undefined },
    onSuperseded: () => undefined,
  };
  const cluster = {
    core: { clock, limits: { mailbox: 1 }, random: new SeededRandom("1") },
  } as unknown as Cluster;
  const reads = new WaitingReads(cluster.core, activation);
  const replies: unknown[] = [];
  const read = { readSoon: () => replies.push("read"), refuse: (reply: unknown) => replies.push(reply) };
  const wait = (waitMs = 100) => reads.add(read, ["id", reads.version, waitMs]);
  wait();
  wait(200);
  clock.advanceBy(199);
  expect(replies).toHaveLength(1);
  clock.advanceBy(1);
  expect(replies).toHaveLength(2);
  expect(activation.usedAtMs).toBe(clock.now().monotonicMs);
  wait(0);
  expect(replies.splice(0)).toEqual(Array(3).fill([WATCHED, reads.version]));
  wait();
  reads.onSaved();
  wait();
  reads.close();
  activation.isCurrent = false;
  wait();
  expect([replies, reads.size, clock.pending]).toEqual([["read", [NOT_OWNER, 7], [NOT_OWNER, 7]], 0, 0]);
});

test("an object's state versions are ordered first by ownership epoch, then by number of saves", () => {
  const others: Version[] = [
    [1, 5, 2n],
    [1, 6, 2n],
    [2, 0, 3n],
    [1, 9, 1n],
    [1, 5, undefined],
    [2, 5, 2n],
  ];
  expect(others.filter((other) => isOlder([1, 5, 2n], other))).toEqual(others.slice(1, 3));
  expect(others.filter((other) => isSameVersion([1, 5, 2n], other))).toEqual(others.slice(0, 1));
  expect([formatVersion([36, 5, 0n]), formatVersion([36, 5, undefined])]).toEqual(["0.5", "r10.5"]);
});

test("an object's mailbox refuses calls beyond its byte limit or its call limit", () => {
  const clock = new VirtualClock();
  const mailboxBytes = { bytes: 100 };
  const cluster = {
    core: { clock, limits: { callMs: 5_000, mailbox: 4 }, memory: { mailbox: mailboxBytes } },
  } as unknown as Cluster;
  const queue = {
    turns: new TurnQueue(),
    isQuiet: false,
    saver: { waiting: 0 },
    backlog: undefined,
    warn() {},
  };
  const add = (bytes: number) => {
    const turn = hookTurn("call", { run: () => undefined, fail: () => undefined, bytes });
    const refusal = refusalOf(turn, queue, cluster);
    if (refusal === undefined) queue.turns.push(turn);
    return refusal ?? queue.turns.length;
  };
  const full = [FULL, "mailboxBytes", 100];
  expect([add(500), add(1)]).toEqual([1, full]);
  nextTurn(queue, cluster);
  expect([add(60), add(41), add(40)]).toEqual([1, full, 2]);
  queue.turns.shift();
  expect([add(61), add(60)]).toEqual([full, 2]);
  queue.saver.waiting = 2;
  expect(add(0)).toEqual([FULL, "mailbox", 4]);
  queue.turns.takeAll();
  clock.advanceBy(60_000);
  expect([queue.backlog, clock.pending]).toEqual([undefined, 0]);
  Object.assign(queue, { isQuiet: true, saver: { waiting: 4 } });
  expect(add(0)).toEqual([FULL, "mailbox", 4]);
});

test("a full call queue makes room by dropping cancelled entries", () => {
  const dropped: number[] = [];
  const check = (queue: number[], limit: number) => [
    hasRoom(
      queue,
      limit,
      (entry) => entry > 0,
      (entry) => dropped.push(entry),
    ),
    queue,
  ];
  expect(check([1, 2], 3)).toEqual([true, [1, 2]]);
  expect(check([1, 2], 2)).toEqual([false, [1, 2]]);
  expect(check([-1, 1, -2, 2], 3)).toEqual([true, [1, 2]]);
  expect(check([-3, 1, 2], 2)).toEqual([false, [1, 2]]);
  expect(dropped).toEqual([-1, -2, -3]);
});
