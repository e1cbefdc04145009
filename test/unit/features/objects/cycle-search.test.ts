import { expect, test } from "vitest";
import {
  type CycleProbe,
  continueCycleSearch,
  DeadlockDetector,
  findCycle,
} from "../../../../src/features/objects/deadlock-detector.ts";
import { type CallLink, CYCLE } from "../../../../src/features/objects/messages.ts";
import type { Pid } from "../../../../src/kernel/ids.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { queueOf } from "./queue-of.ts";

const link = (pid: string, call = 1): CallLink => ["t", pid, pid as Pid, call];
const calling = (...links: CallLink[]) => new Map(links.map((by) => [by, ["t", by[1]] as const]));

test("deadlock detection continues after a failed probe, and stops after 16 steps", async () => {
  const object = { turns: [], outgoingCalls: calling(link("a"), link("b")) };
  const probe: CycleProbe = async (_, key, { steps }) => {
    if (key === "a") throw new Error("away");
    return [link("c", steps)];
  };
  expect(await findCycle(object, link("a", 2), 15, probe)).toEqual([link("c", 16)]);
  expect(await findCycle(object, link("a", 2), 16, probe)).toBeUndefined();
});

test("a reported deadlock cycle lists only queued calls", async () => {
  const turns = queueOf([{ chain: [link("x"), link("a")], refuse: () => undefined }]);
  const object = { turns, outgoingCalls: calling(link("goal")) };
  const search = (by: CallLink) =>
    continueCycleSearch(object, { by, goal: link("goal"), steps: 1 }, async () => undefined);
  expect([await search(link("a")), await search(link("x"))]).toEqual([[link("a")], []]);
});

test.each([
  ["breaks a cycle by rejecting the call that a fixed tie-break picks", "a", "", 1, 1],
  ["spares a call if the tie-break picks another call in the cycle", "c", "", 0, 1],
  ["does not reject a call that began running during the search for a cycle", "a", "begin", 0, 1],
  ["schedules no further search once it is stopped", "c", "stop", 0, 0],
])("the deadlock detector %s", async (_, other, event, refusals, timers) => {
  const clock = new VirtualClock();
  const replies: unknown[] = [];
  const turns = queueOf([{ chain: [link("b")], refuse: (reply: unknown) => replies.push(reply) }]);
  const detector = new DeadlockDetector(clock, { turns, outgoingCalls: calling(link("x")) }, async () => [
    link(other),
  ]);
  detector.watch();
  detector.watch();
  clock.advanceBy(250);
  if (event === "begin") turns.shift();
  if (event === "stop") detector.stop();
  await new Promise(setImmediate);
  expect(replies).toEqual(Array(refusals).fill([CYCLE, [link("b"), link(other)]]));
  expect([turns.length, clock.pending]).toEqual([other === "a" ? 0 : 1, timers]);
});
