import fc from "fast-check";
import { expect, test } from "vitest";
import { TaskSchedule } from "../../../../src/kernel/time/task-schedule.ts";

test("cancelled tasks do not accumulate in the task schedule", () => {
  const schedule = new TaskSchedule();
  let ran = 0;
  for (let index = 0; index < 100; index += 1) schedule.at(2_000_000 + index, () => (ran += 1));
  for (let index = 0; index < 10_000; index += 1) {
    schedule.at(1_000_000 + index, () => (ran += 1_000))();
    expect(schedule.size).toBeLessThanOrEqual(202);
  }
  schedule.runDue(3_000_000);
  expect([ran, schedule.size]).toEqual([100, 0]);
});

test("scheduled tasks run in order despite cancellations, including repeated and late ones", () => {
  const item = fc.record({ atMs: fc.nat(1_000), isWithdrawn: fc.boolean() });
  fc.assert(
    fc.property(fc.array(item, { maxLength: 400 }), fc.nat(1_000), (items, untilMs) => {
      const schedule = new TaskSchedule();
      const done: number[] = [];
      const withdraw = items.map(({ atMs }, index) => schedule.at(atMs, () => done.push(index)));
      const takeOut = (): void => {
        for (const [index, { isWithdrawn }] of items.entries()) if (isWithdrawn) withdraw[index]?.();
      };
      takeOut();
      schedule.runDue(untilMs);
      takeOut();
      for (const index of done) withdraw[index]?.();
      schedule.runDue(1_000);
      const expected = items
        .map((each, index) => ({ ...each, index }))
        .filter(({ isWithdrawn }) => !isWithdrawn)
        .sort((left, right) => left.atMs - right.atMs || left.index - right.index);
      expect(done).toEqual(expected.map(({ index }) => index));
      expect(schedule.size).toBe(0);
    }),
  );
});

test("scheduled tasks run in order of due time whichever one is cancelled", () => {
  // The heap gets a late left branch and an early right branch, so a task that fills a gap on the left must move up.
  const dueTimes = [1, 20, 2, 21, 22, 3, 4, 23, 24, 25, 26, 5, 6, 7, 8];
  for (const [index, cancelled] of dueTimes.entries()) {
    const schedule = new TaskSchedule();
    const ran: number[] = [];
    const cancels = dueTimes.map((atMs) => schedule.at(atMs, () => ran.push(atMs)));
    cancels[index]?.();
    schedule.runDue(100);
    expect(ran).toEqual(dueTimes.filter((atMs) => atMs !== cancelled).sort((left, right) => left - right));
  }
});
