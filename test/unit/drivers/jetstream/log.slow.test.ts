import fc from "fast-check";
import { expect, test } from "vitest";
import {
  BYTES_PER_SNAPSHOT,
  ENTRIES_PER_SNAPSHOT,
  ENTRIES_PER_URGENT_SNAPSHOT,
} from "../../../../src/drivers/jetstream/limits.ts";
import { LogReader } from "../../../../src/drivers/jetstream/log-reader.ts";
import { LeaseReplica } from "../../../../src/drivers/jetstream/replica.ts";
import { encodeSnapshot } from "../../../../src/drivers/jetstream/snapshot.ts";
import { encodeEntry, type LogEntry } from "../../../../src/lease/codec/entry.ts";
import { LOG_START } from "../../../../src/lease/codec/log-mark.ts";
import { MemoryLeaseServer } from "../../../../src/lease/memory/server.ts";
import { type LeaseRequest, makeSessionId } from "../../../../src/lease/requests.ts";
import { leaseTimes } from "../../../../src/lease/settings.ts";
import { leaseRequest, OWNERS, withoutTimes } from "../../../support/strict/lease-requests.ts";

const SETTINGS = { ttlMs: 10_000, clockRateBound: 0.01, serverStepMs: 0 };
const START_MS = 1_000_000_000;

const opened = OWNERS.map(
  (owner): LeaseRequest => ({ kind: "open", session: makeSessionId(owner, 1), connection: 1 }),
);

/**
 * @param mark the log position that the author had read; the default, the start of the log, is consistent with any
 * reader
 */
function entryOf(request: LogEntry["request"], number: number, mark = LOG_START): LogEntry {
  return { author: "author", number, id: number, configuration: "c", mark, request };
}

/** Returns a replica, its log reader, and a clock that the test controls. */
function makeNode(first = 1) {
  const clock = { nowMs: 0 };
  const replica = new LeaseReplica(SETTINGS, () => clock.nowMs);
  return { clock, replica, reader: new LogReader(replica, first) };
}

function messageOf(entry: LogEntry, at: number, writtenMs = START_MS + at) {
  return { kind: "entry", data: encodeEntry(entry), at, writtenMs } as const;
}

function applied(node: ReturnType<typeof makeNode>, entry: LogEntry, at: number) {
  const result = node.reader.take(messageOf(entry, at));
  if (result.kind !== "applied") throw new Error(`entry ${at} was not applied: ${result.kind}`);
  return result.reply;
}

test("the JetStream lease store answers any request sequence like the in-memory reference server", () => {
  fc.assert(
    fc.property(fc.array(leaseRequest, { maxLength: 60 }), (asked) => {
      const memory = new MemoryLeaseServer({ settings: SETTINGS, now: () => START_MS });
      const status = memory.execute({ kind: "status" }, "c");
      if (status.kind !== "guarded") throw new Error("it should keep out");
      memory.restart(undefined);
      const first = memory.execute({ kind: "status" }, "c");
      if (first.kind !== "guarded") throw new Error("it should keep out");
      memory.execute({ kind: "recover", guard: first.guard, floor: 0, first: true }, "c");
      const node = makeNode();
      // Only a server among several gets `attach`, and reserves a refused vote for its holder.
      const requests = [...opened, ...asked].filter(({ kind }) => kind !== "attach");
      for (const [index, request] of requests.entries()) {
        const expected = memory.execute(request, "c");
        const message = messageOf(entryOf(request, index + 1), index + 1, START_MS);
        const result = node.reader.take(message);
        expect(withoutTimes(result.kind === "applied" ? result.reply : undefined)).toEqual(
          withoutTimes(expected),
        );
      }
    }),
  );
});

test("a replica that starts from a snapshot answers like replicas that read the whole log", () => {
  fc.assert(
    fc.property(
      fc.array(leaseRequest, { minLength: 1, maxLength: 80 }),
      fc.nat(79),
      fc.nat(10),
      (asked, cut, late) => {
        const old = makeNode();
        const young = makeNode(2);
        const entries = [...opened, ...asked].map((request, index) => entryOf(request, index + 1));
        const at = Math.min(entries.length, Math.max(1, cut));
        let parts: readonly Uint8Array[] = [];
        let place = 0;
        const take = (message: Parameters<LogReader["take"]>[0]) => {
          const result = old.reader.take(message);
          const other = message.at === 1 ? undefined : young.reader.take(message);
          if (result.kind === "applied" && other?.kind === "applied") {
            expect(withoutTimes(other.reply)).toEqual(withoutTimes(result.reply));
          }
        };
        for (const [index, entry] of entries.entries()) {
          place += 1;
          take(messageOf(entry, place));
          if (index + 1 === at) parts = encodeSnapshot(old.reader.snapshot(), "author") ?? [];
          if (index + 1 !== Math.min(entries.length, at + late)) continue;
          for (const data of parts) {
            place += 1;
            take({ kind: "part", data, at: place, writtenMs: START_MS + place });
          }
        }
        expect(young.reader.hasFullState).toBe(true);
        expect(young.replica.dump()).toEqual(old.replica.dump());
      },
    ),
  );
});

test("a lease session expires one TTL after its last renewal unless it is renewed again", () => {
  const [holder, rival] = [makeNode(), makeNode()];
  const session = makeSessionId("a", 1);
  const renew = { kind: "renew", session, connection: 1 } as const;
  for (const node of [holder, rival]) applied(node, entryOf({ ...renew, kind: "open" }, 1), 1);
  rival.clock.nowMs = SETTINGS.ttlMs - 1;
  expect(rival.replica.dueNotes(1_000, 10)).toEqual([]);
  rival.clock.nowMs = SETTINGS.ttlMs;
  const [note] = rival.replica.dueNotes(1_000, 10);
  expect(note).toEqual({ kind: "expire", session, keptAt: 1 });
  expect(rival.replica.dueNotes(1_000, 10)).toEqual([]);
  if (note === undefined) return;
  // In this log, the renewal comes before the expiry entry.
  expect(applied(rival, entryOf(renew, 2), 2)).toMatchObject({ kind: "kept" });
  applied(rival, entryOf(note, 3), 3);
  expect(applied(rival, entryOf(renew, 4), 4)).toMatchObject({ kind: "kept" });
  // In this log, the expiry entry comes before the renewal.
  applied(holder, entryOf(note, 2), 2);
  expect(applied(holder, entryOf(renew, 3), 3)).toEqual({ kind: "noSession" });
});

test("a node that learns of a session from a snapshot waits a full TTL before expiring it", () => {
  const [old, young] = [makeNode(), makeNode(2)];
  const session = makeSessionId("a", 1);
  applied(old, entryOf({ kind: "open", session, connection: 1 }, 1), 1);
  young.clock.nowMs = 50_000;
  for (const [index, data] of (encodeSnapshot(old.reader.snapshot(), "o") ?? []).entries()) {
    young.reader.take({ kind: "part", data, at: 2 + index, writtenMs: START_MS });
  }
  expect(young.reader.hasFullState).toBe(true);
  expect(young.replica.dueNotes(1_000, 10)).toEqual([]);
  young.clock.nowMs += SETTINGS.ttlMs;
  expect(young.replica.dueNotes(1_000, 10)).toHaveLength(1);
});

test("lease log entries that one node wrote out of order are not applied", () => {
  const node = makeNode();
  const session = makeSessionId("a", 1);
  const item = { name: "x", claim: 1, proposal: 1, value: new Uint8Array(0), ticket: undefined };
  applied(node, entryOf({ kind: "open", session, connection: 1 }, 1), 1);
  applied(node, entryOf({ kind: "release", session, connection: 1, items: [] }, 3), 2);
  const late = entryOf({ kind: "acquire", session, connection: 1, items: [item] }, 2);
  expect(applied(node, late, 3)).toBeUndefined();
  const read = applied(node, entryOf({ kind: "read", names: ["x"] }, 4), 4);
  expect(read).toEqual({ kind: "read", items: [{ kind: "none" }] });
});

test("after the lease log loses data, granting pauses and then resumes with higher fencing tokens", () => {
  const node = makeNode();
  const session = makeSessionId("a", 1);
  applied(node, entryOf({ kind: "open", session, connection: 1 }, 1), 1);
  expect(node.reader.take(messageOf(entryOf({ kind: "lost", epoch: 5, maxToken: 700 }, 2), 2))).toEqual({
    kind: "restarted",
  });
  const later = (request: LogEntry["request"], number: number) =>
    applied(node, entryOf(request, number, node.reader.mark), number);
  const { guardMs } = leaseTimes(SETTINGS);
  expect(later({ kind: "status" }, 3)).toMatchObject({
    kind: "guarded",
    waitMs: guardMs,
    needsFloor: false,
  });
  node.clock.nowMs = guardMs - 1;
  expect(node.replica.dueNotes(1_000, 10)).toEqual([]);
  node.clock.nowMs = guardMs;
  const [note] = node.replica.dueNotes(1_000, 10);
  expect(note).toMatchObject({ kind: "endGuard" });
  if (note === undefined) return;
  later({ kind: "endGuard", guard: "another" }, 4);
  // This entry is ignored, because its author had not yet read the loss report.
  applied(node, entryOf(note, 5), 5);
  expect(later({ kind: "status" }, 6)).toMatchObject({ kind: "guarded" });
  later(note, 7);
  expect(later({ kind: "status" }, 8)).toEqual({ kind: "ready", maxToken: 700 });
  expect(later({ kind: "renew", session, connection: 1 }, 9)).toEqual({ kind: "noSession" });
  expect(node.reader.isForked).toBe(false);
});

test("the lease log reader treats a message that was deleted before it was read as a gap", () => {
  const node = makeNode();
  const status = entryOf({ kind: "status" }, 1);
  expect(node.reader.take({ ...messageOf(status, 1), data: Uint8Array.of(0xc1) })).toEqual({ kind: "none" });
  expect(node.reader.take(messageOf(status, 2))).toMatchObject({ kind: "applied" });
  expect(node.reader.take(messageOf(status, 2))).toEqual({ kind: "none" });
  expect(node.reader.take(messageOf(status, 4))).toEqual({ kind: "gap" });
});

/**
 * Appends identical entries of at least `bytes` bytes each from one node.
 *
 * @param isWritten whether due snapshots are written to the log too
 * @returns the entries at which a snapshot was due
 */
function dueAt(
  entries: number,
  { bytes = 0, isWritten = true, room = Number.POSITIVE_INFINITY } = {},
): readonly number[] {
  const node = makeNode();
  node.reader.maxStreamBytes = room;
  const due = [];
  let at = 0;
  for (let each = 0; each < entries; each += 1) {
    at += 1;
    applied(node, entryOf({ kind: "read", names: ["x".repeat(bytes)] }, at, node.reader.mark), at);
    if (!node.reader.isSnapshotDue) continue;
    due.push(at);
    if (!isWritten) continue;
    for (const data of encodeSnapshot(node.reader.snapshot(), "author") ?? []) {
      at += 1;
      node.reader.take({ kind: "part", data, at, writtenMs: START_MS });
    }
  }
  return due;
}

test("lease log snapshots are scheduled at a fixed interval of entries", () => {
  const first = ENTRIES_PER_URGENT_SNAPSHOT;
  expect(dueAt(3_000)).toEqual([first, first + ENTRIES_PER_SNAPSHOT, first + 2 * ENTRIES_PER_SNAPSHOT]);
});

test("no second lease log snapshot is scheduled while the first is still being written", () => {
  const first = ENTRIES_PER_URGENT_SNAPSHOT;
  expect(dueAt(2_000, { isWritten: false })).toEqual([first, first + ENTRIES_PER_SNAPSHOT]);
});

test("a lease log snapshot is scheduled earlier when entries are large or the stream is small", () => {
  // A snapshot itself takes one position in the log.
  expect(dueAt(6, { bytes: BYTES_PER_SNAPSHOT / 2 })).toEqual([2, 5, 8]);
  expect(dueAt(1_000, { room: 65_536 }).length).toBeGreaterThan(dueAt(1_000).length + 2);
});
