import { describe, expect, test } from "vitest";
import { makeIncarnation, makeNodeId } from "../../../src/kernel/ids.ts";
import { Fetcher } from "../../../src/replication/fetcher.ts";
import { FETCH_SLOTS, SLOW_LINK_BYTES_PER_MS } from "../../../src/replication/limits.ts";
import { SentReply } from "../../../src/replication/sent-reply.ts";

/** Calls `isDue` every `stepMs`, and returns the first `count` intervals between the times at which it returned true. */
function intervals(count: number, stepMs: number, isDue: (nowMs: number) => boolean): number[] {
  const found: number[] = [];
  for (let nowMs = stepMs, lastMs = 0; found.length < count && nowMs < 600_000; nowMs += stepMs) {
    if (!isDue(nowMs)) continue;
    found.push(nowMs - lastMs);
    lastMs = nowMs;
  }
  return found;
}

describe("requests for missing log data", () => {
  function setUp() {
    const asked: string[] = [];
    const feed = (name: string) => ({
      owner: makeNodeId(name, makeIncarnation(1, [0, 1])),
      sendRequest: () => asked.push(name),
    });
    return { asked, feed, fetcher: new Fetcher(() => 1) };
  }

  /** All transfer slots are taken, and two more log transfers are waiting for one. */
  function withQueue() {
    const { asked, feed, fetcher } = setUp();
    const holder = feed("holder");
    const others = Array.from({ length: FETCH_SLOTS.first - 1 }, () => feed("other"));
    const first = feed("first");
    for (const each of [holder, ...others, first, feed("second")]) fetcher.request(each, true, 0);
    asked.length = 0;
    return { asked, fetcher, first, holder };
  }

  test("a cancelled replication transfer passes its concurrency slot to the next one in the queue", () => {
    const { asked, fetcher, holder } = withQueue();
    fetcher.cancel(holder);
    fetcher.tick(1);
    expect(asked).toEqual(["first"]);
  });

  test("a replication transfer that is cancelled while queued takes no concurrency slot", () => {
    const { asked, fetcher, first, holder } = withQueue();
    fetcher.cancel(first);
    fetcher.cancel(holder);
    fetcher.tick(1);
    expect(asked).toEqual(["second"]);
  });

  test("a cancelled request for missing replication data is not retried", () => {
    const { asked, feed, fetcher } = setUp();
    const gone = feed("gone");
    for (const each of [gone, feed("silent")]) fetcher.request(each, false, 0);
    fetcher.cancel(gone);
    fetcher.tick(60_000);
    expect(asked).toEqual(["gone", "silent", "silent"]);
  });

  test("requests for missing replication data back off when the peer is silent", () => {
    const { asked, feed, fetcher } = setUp();
    fetcher.request(feed("silent"), false, 0);
    asked.length = 0;
    const waits = intervals(6, 100, (nowMs) => {
      fetcher.tick(nowMs);
      return asked.splice(0).length > 0;
    });
    expect(waits).toEqual([300, 600, 1_200, 2_400, 4_800, 4_800]);
  });
});

describe("resending replies with log data", () => {
  const SECOND_OF_BYTES = 1_000 * SLOW_LINK_BYTES_PER_MS;

  test("an unacknowledged replication reply is resent with exponential backoff", () => {
    const reply = new SentReply(0, 0);
    const waits = intervals(6, 50, (nowMs) => reply.takeRepeat(0, 1, nowMs));
    expect(waits).toEqual([150, 300, 600, 1_200, 2_400, 2_400]);
  });

  test("the timeout of a replication transfer doubles up to a limit", () => {
    const reply = new SentReply(0, 0);
    const waits = intervals(5, 1_000, (nowMs) => reply.takeRepeat(10 * SECOND_OF_BYTES, 1, nowMs));
    expect(waits).toEqual([11_000, 21_000, 41_000, 82_000, 83_000]);
  });

  test("the backoff for resending log entries resets when the receiving node makes progress", () => {
    const reply = new SentReply(0, 0);
    intervals(4, 50, (nowMs) => reply.takeRepeat(0, 1, nowMs));
    reply.confirm(1, 10_000);
    expect(intervals(2, 50, (ms) => reply.takeRepeat(0, 1, 10_000 + ms))).toEqual([150, 300]);
  });
});
