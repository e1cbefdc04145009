import { Cron } from "croner";
import { expect, test } from "vitest";
import { decodeRecord, encodeRecord, type Progress } from "../../../../src/features/schedule/record.ts";
import { nextStep, takeOver } from "../../../../src/features/schedule/rule.ts";
import { latestTick, type Ticks, ticksOf } from "../../../../src/features/schedule/ticks.ts";

const tens = ticksOf({ everyMs: 10 }, 0);
const after = (status: "running" | "failed" | "done"): Progress => ({
  handledMs: 20,
  nextMs: 30,
  last: { dueMs: 20, startedMs: 21, status },
});

test.each([
  ["done", 29, { kind: "wait", nextMs: 30 }],
  ["done", 5, { kind: "wait", nextMs: 30 }],
  ["done", 30, { kind: "run", dueMs: 30 }],
  ["done", 99, { kind: "run", dueMs: 90 }],
  ["running", 99, { kind: "run", dueMs: 20 }],
  ["failed", 29, { kind: "retry", dueMs: 20, nextMs: 30 }],
  ["failed", 30, { kind: "run", dueMs: 30 }],
] as const)("the step after a %s run, at time %i", (status, nowMs, step) => {
  expect(nextStep(after(status), tens, nowMs)).toEqual(step);
});

test("the latest of irregular ticks is found", () => {
  const all = [1, 2, 3, 50, 51, 400, 401, 402, 990];
  const ticks: Ticks = (afterMs) => all.find((tickMs) => tickMs > afterMs) ?? null;
  for (let nowMs = 1; nowMs < 1_000; nowMs += 1)
    expect(latestTick(ticks, 1, nowMs)).toBe(all.findLast((tickMs) => tickMs <= nowMs));
});

test("ten years of missed seconds take few questions", () => {
  const seconds = ticksOf(new Cron("* * * * * *", { timezone: "UTC" }), 0);
  let questions = 0;
  const counted: Ticks = (afterMs) => {
    questions += 1;
    return seconds(afterMs);
  };
  expect(latestTick(counted, Date.UTC(2020, 0), Date.UTC(2030, 0) + 500)).toBe(Date.UTC(2030, 0));
  expect(questions).toBeLessThan(100);
});

test("a changed when has no ticks in the past, unless the former one missed some", () => {
  const fives = ticksOf({ everyMs: 5 }, 0);
  expect(nextStep(takeOver(after("done"), fives, 27), fives, 28)).toEqual({ kind: "wait", nextMs: 30 });
  expect(nextStep(takeOver(after("done"), fives, 47), fives, 48)).toEqual({ kind: "run", dueMs: 45 });
});

test("version 1 of the record keeps its format", () => {
  const text =
    '{"token":7,"revision":2,"handledMs":20,"nextMs":30,"last":{"dueMs":20,"startedMs":21,"status":"done"}}';
  const stored = { version: 1, state: Buffer.from(text) };
  expect(decodeRecord(stored)).toEqual({ token: 7, revision: 2, ...after("done") });
  expect(encodeRecord(decodeRecord(stored))).toEqual(stored);
  expect(() => decodeRecord({ ...stored, version: 2 })).toThrow("Upgrade Rollcall");
  expect(() => decodeRecord({ version: 1, state: Buffer.from("{}") })).toThrow("damaged");
});
