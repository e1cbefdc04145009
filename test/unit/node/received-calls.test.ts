import { expect, test } from "vitest";
import type { NodeId } from "../../../src/kernel/ids.ts";
import { ReceivedCalls } from "../../../src/node/received-calls.ts";

const nodeId = (index: number) => `n${index}` as NodeId;

test("an out-of-order call does not lower the highest call id seen from a node", () => {
  const received = new ReceivedCalls();
  for (const id of [7, 9, 8]) received.record(nodeId(0), id);
  expect([received.lastIdOf(nodeId(0)), received.lastIdOf(nodeId(1))]).toEqual([9, 0]);
});

test("evicting a sender's record does not lower the highest call id seen from it", () => {
  const received = new ReceivedCalls();
  received.record(nodeId(0), 100);
  for (let index = 1; index <= 5_000; index += 1) received.record(nodeId(index), 1);
  received.record(nodeId(0), 90);
  expect([received.lastIdOf(nodeId(0)), received.lastIdOf(nodeId(5_001))]).toEqual([100, 100]);
});
