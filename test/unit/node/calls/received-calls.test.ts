import { expect, test } from "vitest";
import type { NodeId } from "../../../../src/kernel/ids.ts";
import { ReceivedCalls } from "../../../../src/node/messaging/received-calls.ts";

const nodeId = (index: number) => `n${index}` as NodeId;

test("a node remembers a sender's highest call id even if calls arrive out of order", () => {
  const received = new ReceivedCalls();
  for (const id of [7, 9, 8]) received.record(nodeId(0), id);
  expect([received.lastIdOf(nodeId(0)), received.lastIdOf(nodeId(1))]).toEqual([9, 0]);
});

test("a node never reports a received call as not received, even after forgetting its sender", () => {
  const received = new ReceivedCalls();
  received.record(nodeId(0), 100);
  for (let index = 1; index <= 5_000; index += 1) received.record(nodeId(index), 1);
  received.record(nodeId(0), 90);
  expect([received.lastIdOf(nodeId(0)), received.lastIdOf(nodeId(5_001))]).toEqual([100, 100]);
});
