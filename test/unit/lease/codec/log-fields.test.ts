import { describe, expect, test } from "vitest";
import { MarkHistory } from "../../../../src/drivers/jetstream/mark-history.ts";
import { encodeSnapshot, SnapshotAssembler } from "../../../../src/drivers/jetstream/snapshot.ts";
import { InvalidArgumentError } from "../../../../src/kernel/errors/errors.ts";
import { MalformedError } from "../../../../src/kernel/errors/malformed.ts";
import { pack } from "../../../../src/kernel/values/msgpack.ts";
import { decodeEntry, encodeEntry } from "../../../../src/lease/codec/entry.ts";
import { bytes, counter, finite, integer, list, text } from "../../../../src/lease/codec/fields.ts";
import { MARK_HISTORY_SIZE, MAX_MARK, MAX_SNAPSHOT_PARTS } from "../../../../src/lease/codec/limits.ts";
import { LOG_START } from "../../../../src/lease/codec/log-mark.ts";
import { ServerData } from "../../../../src/lease/memory/data.ts";
import { type LeaseRequest, makeSessionId } from "../../../../src/lease/requests.ts";
import { leaseTimes } from "../../../../src/lease/settings.ts";

const session = makeSessionId("a", 1);
const value = Uint8Array.of(1);

describe("checksums of the lease log", () => {
  function historyOf(...entries: (readonly [byte: number, writtenMs: number])[]): MarkHistory {
    const history = new MarkHistory();
    for (const [byte, writtenMs] of entries) history.extend(Uint8Array.of(byte), writtenMs);
    return history;
  }

  test.each([
    ["accepts the checksum of a node that has read nothing", historyOf().mark, "same"],
    ["accepts the checksum of a node that is behind", historyOf([1, 10]).mark, "same"],
    [
      "accepts the checksum of a node that has read the same entries",
      historyOf([1, 10], [2, 20]).mark,
      "same",
    ],
    ["reports a mismatch with a node that is ahead", historyOf([1, 10], [2, 20], [3, 30]).mark, "different"],
    [
      "reports a mismatch with a node that read a different first entry",
      historyOf([9, 10], [2, 20]).mark,
      "different",
    ],
    [
      "reports a mismatch with a node that read a different timestamp",
      historyOf([1, 10], [2, 21]).mark,
      "different",
    ],
    [
      "reports a mismatch with a node that has seen a later data loss",
      { ...LOG_START, epoch: 1 },
      "different",
    ],
  ])("a lease log reader %s", (_label, mark, expected) => {
    expect(historyOf([1, 10], [2, 20]).compare(mark)).toBe(expected);
  });

  test("two readers whose logs diverged get equal checksums after reading the same data loss report", () => {
    const [one, other] = [historyOf([1, 10]), historyOf([2, 20], [3, 30])];
    const before = other.mark;
    for (const history of [one, other]) history.restart(4, value, 50);
    expect([one.mark, one.compare(other.mark), one.compare(before)]).toEqual([
      { epoch: 4, count: 0, digest: other.mark.digest },
      "same",
      "older",
    ]);
    other.restart(4, value, 51);
    expect(one.compare(other.mark)).toBe("different");
  });

  test("a lease log reader that began at a snapshot cannot verify checksums from before it", () => {
    const [earlier, snapshot] = [historyOf([1, 10]).mark, historyOf([1, 10], [2, 20]).mark];
    const history = new MarkHistory();
    history.load(snapshot);
    expect([history.compare(earlier), history.compare(snapshot)]).toEqual(["unknown", "same"]);
  });

  test("a lease log reader cannot verify checksums older than the history that it keeps", () => {
    const history = new MarkHistory();
    for (let count = 1; count < MARK_HISTORY_SIZE; count += 1) history.extend(value, count);
    expect(history.compare(LOG_START)).toBe("same");
    history.extend(value, 0);
    expect([history.compare(LOG_START), history.compare(history.mark)]).toEqual(["unknown", "same"]);
  });
});

describe("fields of the lease log", () => {
  test.each<[string, (field: unknown) => unknown, unknown]>([
    ["a negative counter", counter, -1],
    ["a counter above the maximum", counter, MAX_MARK + 1],
    ["an unsafe integer", integer, 2n ** 53n],
    ["an infinite time", finite, Number.POSITIVE_INFINITY],
    ["text in place of a time", finite, "1"],
    ["a number in place of text", text, 1],
    ["text in place of a list", list, "[]"],
  ])("the lease log rejects %s", (_label, read, field) => {
    expect(() => read(field)).toThrow(MalformedError);
  });

  test("the lease log accepts numbers up to their limits", () => {
    expect([counter(0), counter(MAX_MARK), integer(2n ** 53n - 1n), finite(0.5)]).toEqual([
      0,
      MAX_MARK,
      Number.MAX_SAFE_INTEGER,
      0.5,
    ]);
  });

  test("a decoded lease value does not share memory with the received data", () => {
    const received = Buffer.of(1);
    const decoded = bytes(received);
    received.fill(0);
    expect(decoded).toEqual(value);
  });

  const inSession = { session, connection: 2 };
  test.each<LeaseRequest>([
    { kind: "open", ...inSession },
    { kind: "close", ...inSession },
    { kind: "confirm", ...inSession, items: [{ name: "x", claim: 3, token: 4, value }] },
    {
      kind: "acquire",
      ...inSession,
      items: [{ name: "x", claim: 3, proposal: 4, value, ticket: undefined }],
    },
  ])("a lease log entry survives encoding and decoding: $kind", (request) => {
    const entry = { author: "a", number: 7, id: 8, configuration: "c", mark: LOG_START, request };
    expect(decodeEntry(encodeEntry(entry))).toEqual(entry);
  });

  test("an old-format log entry without a checksum decodes with the initial checksum", () => {
    expect(decodeEntry(pack(["a", 7, 8, "c", "status"]))).toMatchObject({
      configuration: "c",
      mark: LOG_START,
    });
  });
});

describe("snapshots of the lease log", () => {
  test("a snapshot's optional fields stay undefined after encoding and decoding", () => {
    const queue = { waiters: [{ session, claim: 1, ticket: 2 }], reservation: undefined };
    const data = { ...new ServerData().dump(), queues: [["x", queue] as const] };
    const snapshot = { at: 3, mark: LOG_START, dump: { data, guard: undefined, uses: [] } };
    const assembler = new SnapshotAssembler();
    expect(encodeSnapshot(snapshot, "a")?.map((part) => assembler.take(part))).toEqual([
      { ...snapshot, bytes: expect.any(Number) },
    ]);
  });

  test("a snapshot is rejected if its parts disagree on the total number of parts", () => {
    const assembler = new SnapshotAssembler();
    const take = (index: number, count: number) => assembler.take(pack(["id", 1, index, count, value]));
    expect(take(0, MAX_SNAPSHOT_PARTS)).toBeUndefined();
    expect(() => take(1, 3)).toThrow(MalformedError);
    expect(() => take(1, MAX_SNAPSHOT_PARTS)).toThrow("after 0 parts");
  });
});

describe("lease settings", () => {
  const SETTINGS = { ttlMs: 1_000, clockRateBound: 0, serverStepMs: 0 };

  test.each([{ ttlMs: 50 }, { ttlMs: 600_000 }, { clockRateBound: 0.2 }, { serverStepMs: 494 }])(
    "the lease settings accept %j",
    (settings) => {
      expect(leaseTimes({ ...SETTINGS, ...settings }).lifeMs).toBeGreaterThan(0);
    },
  );

  test.each([
    ["ttlMs", 49],
    ["ttlMs", 600_001],
    ["ttlMs", Number.NaN],
    ["clockRateBound", -0.01],
    ["clockRateBound", 0.21],
    ["serverStepMs", -1],
    ["serverStepMs", 495],
  ])("the lease settings reject a %s of %d", (key, number) => {
    const check = () => leaseTimes({ ...SETTINGS, [key]: number });
    expect(check).toThrow(InvalidArgumentError);
    expect(check).toThrow(`leases.${key}`);
  });
});
