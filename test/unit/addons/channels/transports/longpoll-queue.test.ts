import { beforeEach, describe, expect, test } from "vitest";
import { PollBox, type PollInput } from "../../../../../src/addons/channels/transports/longpoll-queue.ts";

describe("the long-poll queue", () => {
  let box: PollBox<number>;
  let nowMs: number;

  beforeEach(() => {
    nowMs = 1_000;
    box = new PollBox({ pollMs: 100, outboundBytes: 10 }, nowMs);
  });

  const step = (input: PollInput<number>) => box.step(input, nowMs);
  const answer = (poll: number, status: number, ...messages: string[]) => ({
    kind: "answer",
    poll,
    status,
    messages,
  });

  test("the long-poll queue keeps messages until the client polls", () => {
    expect(step({ kind: "message", text: "a" })).toEqual([]);
    expect(step({ kind: "message", text: "b" })).toEqual([]);
    expect(step({ kind: "poll", poll: 1 })).toEqual([answer(1, 200, "a", "b")]);
    expect(step({ kind: "flush" })).toEqual([]);
  });

  test("a waiting poll receives all messages of one event loop turn together", () => {
    expect(step({ kind: "poll", poll: 1 })).toEqual([]);
    expect(step({ kind: "message", text: "a" })).toEqual([{ kind: "flushSoon" }]);
    expect(step({ kind: "message", text: "b" })).toEqual([]);
    expect(step({ kind: "flush" })).toEqual([answer(1, 200, "a", "b")]);
  });

  test("a poll is answered with 204 exactly when it times out", () => {
    step({ kind: "poll", poll: 1 });
    expect(box.deadlineMs).toBe(1_100);
    nowMs = 1_099;
    expect(step({ kind: "tick" })).toEqual([]);
    nowMs = 1_100;
    expect(step({ kind: "tick" })).toEqual([answer(1, 204)]);
  });

  test("the long-poll queue closes after 1.5 poll intervals without a poll, and then answers 410", () => {
    expect(box.deadlineMs).toBe(1_150);
    nowMs = 1_150;
    expect(step({ kind: "tick" })).toEqual([{ kind: "ended", cause: "silent" }]);
    expect(step({ kind: "poll", poll: 1 })).toEqual([answer(1, 410)]);
    expect(step({ kind: "message", text: "a" })).toEqual([]);
    expect(step({ kind: "tick" })).toEqual([]);
  });

  test("requests other than polls keep a long-polling session alive", () => {
    nowMs = 1_100;
    step({ kind: "request" });
    expect(box.deadlineMs).toBe(1_250);
    step({ kind: "poll", poll: 1 });
    nowMs = 1_150;
    step({ kind: "request" });
    expect(box.deadlineMs).toBe(1_200);
  });

  test("messages are kept for the next poll if the waiting poll has disconnected", () => {
    step({ kind: "poll", poll: 1 });
    step({ kind: "message", text: "a" });
    nowMs = 1_050;
    expect(step({ kind: "pollGone", poll: 1 })).toEqual([]);
    expect(box.deadlineMs).toBe(1_200);
    expect(step({ kind: "flush" })).toEqual([]);
    expect(step({ kind: "poll", poll: 2 })).toEqual([answer(2, 200, "a")]);
  });

  test("a new poll replaces the previous one, which is answered with 204", () => {
    step({ kind: "poll", poll: 1 });
    expect(step({ kind: "poll", poll: 2 })).toEqual([answer(1, 204)]);
    step({ kind: "pollGone", poll: 1 });
    step({ kind: "message", text: "a" });
    expect(step({ kind: "flush" })).toEqual([answer(2, 200, "a")]);
  });

  test("the long-poll queue closes when undelivered messages exceed its byte limit", () => {
    step({ kind: "message", text: "1234567890" });
    step({ kind: "poll", poll: 1 });
    expect(step({ kind: "message", text: "ääääää" })).toEqual([{ kind: "ended", cause: "slow" }]);
  });

  test("closing the long-poll queue answers the waiting poll", () => {
    step({ kind: "poll", poll: 1 });
    expect(step({ kind: "end" })).toEqual([answer(1, 410), { kind: "ended", cause: "ended" }]);
    expect(step({ kind: "end" })).toEqual([]);
  });
});
