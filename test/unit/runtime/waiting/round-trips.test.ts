import { expect, test } from "vitest";
import { RoundTrips } from "../../../../src/runtime/waiting/round-trips.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

function setUp(measuredMs: Record<string, number>) {
  const clock = new VirtualClock();
  const peers = new Map(Object.entries(measuredMs));
  const machine = {
    nodes: () => [...peers.keys()].map((id) => ({ id })),
    jobMsOf: () => 0,
    ownJobMs: () => 0,
    roundTripMs: (id: string) => peers.get(id),
  };
  return { clock, peers, roundTrips: new RoundTrips(clock, machine as never) };
}

test("timeouts follow the round-trip time to the slowest peer as nodes join and leave", () => {
  const { clock, peers, roundTrips } = setUp({ near: 10, far: 2_000, between: 500 });
  const nextWaitMs = () => {
    clock.advanceBy(1_000);
    return roundTrips.waitMs({ minMs: 100, roundTrips: 3 });
  };
  expect(nextWaitMs()).toBe(6_000);
  peers.delete("far");
  expect(nextWaitMs()).toBe(1_500);
  peers.clear();
  expect(nextWaitMs()).toBe(100);
  peers.set("new", 1_000);
  expect(nextWaitMs()).toBe(3_000);
});

test("the round-trip time to the slowest peer is cached briefly, then recomputed", () => {
  const { clock, peers, roundTrips } = setUp({ peer: 10 });
  const readings = Array.from({ length: 3 }, () => {
    const { longestMs } = roundTrips;
    peers.set("peer", 900);
    clock.advanceBy(60);
    return longestMs;
  });
  expect(readings).toEqual([10, 10, 900]);
});
