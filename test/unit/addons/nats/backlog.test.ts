import { expect, test } from "vitest";
import { Backlog } from "../../../../src/addons/nats/backlog.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

test.each([
  { pendingMessages: 400, pendingBytes: 1_000_000 },
  { pendingMessages: 1_000_000, pendingBytes: 800 },
])("a feed's backlog delivers its oldest messages early past %o", (limits) => {
  const backlog = new Backlog(new VirtualClock(), limits);
  const got: number[] = [];
  for (let index = 0; index < 1_000; index += 1) backlog.add(() => got.push(index), 2);
  expect(got).toEqual(Array.from({ length: 600 }, (_, index) => index));
  expect(backlog.length).toBe(400);
});
