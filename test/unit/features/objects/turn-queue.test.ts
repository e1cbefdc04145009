import { expect, test, vi } from "vitest";
import { type HostReply, NOT_OWNER } from "../../../../src/features/objects/messages.ts";
import { queueOf } from "./queue-of.ts";

const REPLY: HostReply = [NOT_OWNER, 7];
const callOf = (bytes: number) => ({ bytes, chain: [], refuse: vi.fn() });

test("an object's queue keeps its order and its count of bytes through every change", () => {
  const [withdrawn, sentBack] = [callOf(2), callOf(4)];
  const queue = queueOf([callOf(1), withdrawn, sentBack, callOf(8)]);
  const contents = () => [[...queue].map(({ bytes }) => bytes), queue.bytes];
  queue.shift();
  queue.unshift(callOf(16));
  expect(contents()).toEqual([[16, 2, 4, 8], 30]);
  queue.refuse(withdrawn, REPLY);
  queue.refuse(withdrawn, REPLY);
  expect(contents()).toEqual([[16, 4, 8], 28]);
  queue.refuseWhere((call) => call === sentBack, REPLY);
  expect(contents()).toEqual([[16, 8], 24]);
  expect([withdrawn.refuse.mock.calls, sentBack.refuse.mock.calls]).toEqual([[[REPLY]], [[REPLY]]]);
  expect([queue.takeAll().length, queue.shift(), contents()]).toEqual([2, undefined, [[], 0]]);
});
