import { expect, test } from "vitest";
import { LogWaiters } from "../../../src/global/log-waiters.ts";
import type { NodeId } from "../../../src/kernel/ids.ts";

test("a log that advances yields only the keys that wait for a position it has reached", () => {
  const [a, b] = ["a", "b"] as [NodeId, NodeId];
  const waiters = new LogWaiters<number>();
  for (const [key, position] of [9, 5, 5, 2, 1, 1].entries()) waiters.set(key, a, position);
  waiters.set(4, b, 1);
  waiters.delete(5);
  expect(waiters.takeReached(a, 1)).toEqual([]);
  expect(waiters.takeReached(a, 5)).toEqual([3, 1, 2]);
  expect(waiters.takeReached(b, 1)).toEqual([4]);
  expect([waiters.size, ...waiters.owners()]).toEqual([1, a]);
});
