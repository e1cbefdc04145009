import { expect, test } from "vitest";
import { Barrier } from "../../../../src/features/pubsub/bus/barrier.ts";
import type { NodeId } from "../../../../src/kernel/ids.ts";
import { Deadlines } from "../../../../src/runtime/scheduling/deadlines.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

test("a late reply does not count for the next round", () => {
  const peer = "b" as NodeId;
  const barrier = new Barrier({
    parts: { core: {}, connection: { connected: true }, deadlines: new Deadlines(new VirtualClock()) },
    sender: { schedule() {}, cancel() {} },
    interest: { add() {}, remove() {} },
    subjects: { replies: () => "replies" },
    peers: () => [{ id: peer, state: "up" }],
  } as never);
  void barrier.next();
  barrier.restart();
  barrier.replied(peer, 1);
  expect(barrier.lagging).toEqual([peer]);
  barrier.replied(peer, 2);
  expect(barrier.lagging).toEqual([]);
});
