import { expect, test } from "vitest";
import { FailedStarts } from "../../../../../../src/features/objects/host/starts/failed-starts.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";

test("only the last 100 failed object starts keep their full error", () => {
  const failures = new FailedStarts(new VirtualClock());
  const error = new Error("x".repeat(100_000));
  for (let key = 0; key <= 100; key += 1) failures.failed(`key ${key}`, error);
  expect(failures.activeBackoff("key 1")?.cause).toBe(error);
  expect(failures.activeBackoff("key 0")?.cause).toEqual(new Error("x".repeat(500)));
});
