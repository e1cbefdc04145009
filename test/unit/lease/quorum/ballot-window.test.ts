import { expect, test } from "vitest";
import { MAX_CONCURRENT_BALLOTS } from "../../../../src/lease/limits.ts";
import { type BallotSlot, BallotWindow } from "../../../../src/lease/quorum/window.ts";

test("finishing one lease acquisition attempt twice frees only one concurrency slot", () => {
  const window = new BallotWindow();
  let running = 0;
  const enter = (): BallotSlot => window.enter(() => (running += 1), false);
  const turns = Array.from({ length: 2 * MAX_CONCURRENT_BALLOTS }, enter);
  window.admit();
  expect(running).toBe(MAX_CONCURRENT_BALLOTS);
  turns[0]?.end();
  turns[0]?.end();
  window.admit();
  expect(running).toBe(MAX_CONCURRENT_BALLOTS + 1);
  // Ending a ballot that has not started frees no slot.
  turns.at(-1)?.end();
  window.admit();
  expect(running).toBe(MAX_CONCURRENT_BALLOTS + 1);
});

test("urgent lease acquisition attempts start before other queued attempts", () => {
  const window = new BallotWindow();
  const started: number[] = [];
  const slots = [false, false, true, true, false].map((isUrgent, index) =>
    window.enter(() => started.push(index), isUrgent),
  );
  slots[1]?.prioritize();
  for (const slot of slots.slice(3)) slot.end();
  slots[4]?.prioritize();
  window.admit();
  expect(started).toEqual([2, 1, 0]);
});
