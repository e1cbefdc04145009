import { expect, test, vi } from "vitest";
import type { NodeId } from "../../../src/kernel/ids.ts";
import { SettleTracker } from "../../../src/machine/settle-tracker.ts";
import { nodeNamed } from "../global/entries.ts";

const [a, b, c] = [nodeNamed("a"), nodeNamed("b"), nodeNamed("c")];

/** Node a writes once before each of 1,000 calls of `settled()`. */
function setUp(isBlocked = false) {
  const asks: { to: NodeId; request: number; position: number }[] = [];
  const settled: number[] = [];
  const hasPendingBefore = vi.fn(() => isBlocked);
  let position = 0;
  const tracker = new SettleTracker({
    paths: { roundTripMs: () => 0, resumedAtMs: () => 0 },
    send: (to, ask) => {
      if (ask.kind === "settleAsk")
        asks.push({ to, request: ask.request, position: ask.wants[0]?.position ?? 0 });
    },
    requiredPositions: () => [{ scope: "default", owner: a, position }],
    hasOpen: () => true,
    hasPendingBefore,
    peers: () => [b, c],
    settled: (request) => settled.push(request),
  });
  while (position < 1_000) {
    position += 1;
    tracker.begin(position);
    tracker.review(0);
  }
  const answer = (peer: NodeId, applied = position) => {
    for (const ask of asks) {
      if (ask.to === peer && ask.position <= applied) tracker.answered(peer, ask.request);
      tracker.review(0);
    }
  };
  return { answer, asks, hasPendingBefore, settled, tracker };
}

test("callers of settled() share questions, and wait for their own writes", () => {
  const { answer, asks, settled } = setUp();
  answer(b);
  answer(c, 2);
  expect(settled).toEqual([1, 2]);
  answer(c);
  expect([settled.length, asks.length]).toEqual([1_000, 34]);
});

test("a hung peer gets few retries, and is the only lagging node", () => {
  const { answer, asks, tracker } = setUp();
  answer(b);
  asks.length = 0;
  tracker.tick(1_000);
  expect([asks.length, tracker.lagging(1_000)]).toEqual([16, [c]]);
});

test("settled() finishes after earlier callers and their questions were lost", () => {
  const { answer, asks, settled, tracker } = setUp();
  asks.length = 0;
  for (let request = 1; request < 1_000; request += 1) tracker.abandon(request);
  tracker.tick(1);
  tracker.review(1);
  for (const peer of [b, c]) answer(peer);
  expect(settled).toEqual([1_000]);
});

test("a peer that rejoins must confirm again", () => {
  const { answer, tracker } = setUp();
  answer(b);
  tracker.peerUp(b);
  expect(tracker.lagging(1)).toEqual([b, c]);
});

test("a step checks only the oldest blocked settled()", () => {
  expect(setUp(true).hasPendingBefore).toHaveBeenCalledTimes(1_000);
});
