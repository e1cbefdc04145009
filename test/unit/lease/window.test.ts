import { expect, test } from "vitest";
import { MAX_CONCURRENT_BALLOTS } from "../../../src/lease/limits.ts";
import { type BallotSlot, BallotWindow } from "../../../src/lease/quorum/window.ts";

test("a turn that is ended twice makes room for one more, not for two", () => {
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
  // One that has not begun makes no room at all.
  turns.at(-1)?.end();
  window.admit();
  expect(running).toBe(MAX_CONCURRENT_BALLOTS + 1);
});
