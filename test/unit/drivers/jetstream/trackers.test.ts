import { expect, test } from "vitest";
import {
  EPOCH_STEP,
  MAX_EPOCH_JUMP,
  MAX_PLAUSIBLE_TOKEN,
  MAX_TOKEN_JUMP,
  MAX_TRACKED_SESSIONS,
  maxNextEpoch,
  maxNextToken,
} from "../../../../src/drivers/jetstream/limits.ts";
import { LogLossTracker } from "../../../../src/drivers/jetstream/log-loss-tracker.ts";
import type { LogReader } from "../../../../src/drivers/jetstream/log-reader.ts";
import { LogResetTracker } from "../../../../src/drivers/jetstream/log-reset-tracker.ts";
import { MarkHistory } from "../../../../src/drivers/jetstream/mark-history.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { bytes, counter, finite, flag, integer, list, text } from "../../../../src/lease/codec/fields.ts";
import { MARK_HISTORY_SIZE, MAX_MARK } from "../../../../src/lease/codec/limits.ts";
import { LOG_START } from "../../../../src/lease/codec/log-mark.ts";
import { makeSessionId } from "../../../../src/lease/requests.ts";

const DATA = Uint8Array.of(1);
const readerAt = (epoch: number, fields: Partial<LogReader> = {}) =>
  ({
    mark: { ...LOG_START, epoch },
    highestEpoch: epoch,
    highestToken: 0,
    maxReportableToken: 100,
    isForked: false,
    ...fields,
  }) as LogReader;

test("the lease log's checksum depends on each entry's content and timestamp", () => {
  const digestOf = (...entries: [number, number][]) => {
    const history = new MarkHistory();
    for (const [byte, writtenMs] of entries) history.extend(Uint8Array.of(byte), writtenMs);
    return history.mark.digest;
  };
  expect(new Set([digestOf([1, 1]), digestOf([2, 1]), digestOf([1, 2]), digestOf([2, 1], [1, 1])]).size).toBe(
    4,
  );
});

test("a position in the lease log can be checked for divergence while its checksum is still cached", () => {
  const history = new MarkHistory();
  for (let count = 1; count < MARK_HISTORY_SIZE; count += 1) history.extend(DATA, count);
  expect([history.compare(LOG_START), history.compare({ ...LOG_START, digest: 1 })]).toEqual([
    "same",
    "different",
  ]);
  expect(history.compare({ ...LOG_START, count: MARK_HISTORY_SIZE })).toBe("different");
  history.extend(DATA, 0);
  expect(history.compare(LOG_START)).toBe("unknown");
});

test("a node that loads a lease log snapshot cannot verify the checksums of earlier entries", () => {
  const [history, fresh] = [new MarkHistory(), new MarkHistory()];
  const mark = { epoch: 1, count: 5, digest: 9 };
  history.load(mark);
  const others = [{}, { count: 4 }, { epoch: 0 }, { epoch: 2 }].map((change) => ({ ...mark, ...change }));
  expect(others.map((other) => history.compare(other))).toEqual(["same", "unknown", "older", "different"]);
  for (const each of [history, fresh]) each.restart(2, DATA, 1);
  expect(history.mark).toEqual({ epoch: 2, count: 0, digest: fresh.mark.digest });
});

test("resetting the lease log ends the sessions that were opened before the reset", () => {
  const resets = new LogResetTracker();
  const ended = () => [0, 1, 999].map((number) => resets.hasEnded(makeSessionId("a", number)));
  resets.opened(makeSessionId("a", 0));
  resets.recordReset();
  for (let number = 1; number < MAX_TRACKED_SESSIONS; number += 1) resets.opened(makeSessionId("a", number));
  expect(ended()).toEqual([true, false, false]);
  resets.opened(makeSessionId("b", 0));
  resets.recordReset();
  expect(ended()).toEqual([false, true, false]);
});

test("after data loss, a node distrusts the lease log until it is reset without lowering fencing tokens", () => {
  const losses = new LogLossTracker(new SeededRandom("a"), 100);
  expect(losses.trusts(readerAt(0), 0)).toBe(true);
  losses.markLost(readerAt(5, { highestToken: 50 }));
  losses.markLost(readerAt(2));
  expect([
    losses.trusts(readerAt(5), 50),
    losses.trusts(readerAt(6), 49),
    losses.trusts(readerAt(6), 50),
  ]).toEqual([false, false, true]);
  expect(losses.trusts(readerAt(6, { isForked: true }), 50)).toBe(false);
  expect(losses.trusts(readerAt(6, { highestToken: 51 }), 50)).toBe(false);
});

test("a node that reports data loss proposes a log generation number above any it has seen", () => {
  const losses = new LogLossTracker(new SeededRandom("a"), 100);
  const note = (reader: LogReader, nowMs: number) => {
    const lost = losses.lostNote(reader, nowMs);
    return lost?.kind === "lost" ? [Math.floor(lost.epoch / EPOCH_STEP), lost.maxToken] : undefined;
  };
  losses.rememberHighest(readerAt(3 * EPOCH_STEP, { highestToken: 50 }));
  expect([0, 99, 100].map((nowMs) => note(readerAt(0), nowMs))).toEqual([[4, 50], undefined, [4, 50]]);
  const farAhead = readerAt(0, { highestEpoch: 2 * MAX_EPOCH_JUMP, highestToken: 500 });
  expect(note(farAhead, 200)).toEqual([MAX_EPOCH_JUMP / EPOCH_STEP - 1, 100]);
  expect(note(readerAt(MAX_MARK), 300)).toBeUndefined();
});

test("one lease log entry can raise the generation number or fencing token only by a limited amount", () => {
  expect([1, MAX_MARK - 1].map(maxNextEpoch)).toEqual([1 + MAX_EPOCH_JUMP, MAX_MARK]);
  expect([0, MAX_PLAUSIBLE_TOKEN].map(maxNextToken)).toEqual([
    MAX_PLAUSIBLE_TOKEN,
    MAX_PLAUSIBLE_TOKEN + MAX_TOKEN_JUMP,
  ]);
});

test("lease log fields are checked for type and range, and their bytes are copied", () => {
  expect([counter(0), counter(MAX_MARK), integer(-5n)]).toEqual([0, MAX_MARK, -5]);
  expect(bytes(DATA).buffer).not.toBe(DATA.buffer);
  const invalid = [
    [counter, -1],
    [counter, MAX_MARK + 1],
    [integer, 2 ** 53],
    [integer, 0.5],
    [finite, Number.NaN],
    [flag, 1],
    [text, 1],
    [list, "a"],
    [bytes, [1]],
  ] as const;
  for (const [read, value] of invalid) expect(() => read(value)).toThrow("in the lease log");
});
