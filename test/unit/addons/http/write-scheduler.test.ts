import { beforeEach, describe, expect, test } from "vitest";
import { type ChunkWriter, WriteScheduler } from "../../../../src/addons/http/feeds/write-scheduler.ts";
import type { Clock } from "../../../../src/kernel/time/clock.ts";

const CHUNK = 64 * 1024;

describe("scheduling writes to HTTP event streams", () => {
  let nowMs: number;
  let ends: (() => void)[];
  let scheduler: WriteScheduler;
  let steps: string[];

  beforeEach(() => {
    nowMs = 0;
    ends = [];
    steps = [];
    const clock: Partial<Clock> = {
      now: () => ({ monotonicMs: nowMs, wallMs: nowMs }),
      endOfTurn: (run) => ends.push(run),
    };
    scheduler = new WriteScheduler(clock as Clock);
  });

  const endTurn = () => {
    for (const run of ends.splice(0)) run();
  };
  const stepper = (name: string, count: number, chars = CHUNK, takesMs = 0): ChunkWriter => {
    let left = count;
    return {
      step() {
        steps.push(name);
        nowMs += takesMs;
        left -= 1;
        return left >= 0 ? chars : 0;
      },
    };
  };

  test("the write scheduler writes immediately while it is within its byte budget", () => {
    scheduler.schedule(stepper("a", 2));
    expect(steps).toEqual(["a", "a", "a"]);
  });

  test("the write scheduler writes at most about a megabyte per event loop turn across all streams", () => {
    scheduler.schedule(stepper("a", 1_000));
    scheduler.schedule(stepper("b", 1_000));
    expect(steps.length).toBeLessThanOrEqual(16);
    endTurn();
    expect(steps.length).toBeGreaterThan(16);
    expect(steps.length).toBeLessThanOrEqual(32);
  });

  test("the write scheduler serves streams round-robin", () => {
    scheduler.schedule(stepper("a", 1_000));
    for (const name of ["b", "c"]) scheduler.schedule(stepper(name, 1_000));
    steps = [];
    endTurn();
    const counts = ["a", "b", "c"].map((name) => steps.filter((step) => step === name).length);
    expect(Math.min(...counts)).toBeGreaterThanOrEqual(Math.max(...counts) - 1);
  });

  test("the write scheduler yields to the event loop once its time budget is spent", () => {
    for (let count = 0; count < 10; count += 1) scheduler.schedule(stepper(`${count}`, 0, 0, 15));
    expect(steps).toEqual(["0", "1"]);
    endTurn();
    expect(steps).toEqual(["0", "1", "2", "3"]);
  });

  test("the write scheduler goes idle once it has written all pending data", () => {
    for (const name of ["a", "b", "c"]) scheduler.schedule(stepper(name, 50));
    for (let turn = 0; turn < 20; turn += 1) endTurn();
    expect(steps).toHaveLength(153);
    expect(ends).toEqual([]);
  });

  test("the write scheduler continues with other streams when one fails", () => {
    const bad: ChunkWriter = {
      step() {
        throw new Error("no");
      },
    };
    expect(() => scheduler.schedule(bad)).toThrow("no");
    scheduler.schedule(stepper("a", 1));
    expect(steps).toEqual(["a", "a"]);
  });
});
