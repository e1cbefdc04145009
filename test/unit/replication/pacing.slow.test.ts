import { expect, test } from "vitest";
import { makeIncarnation, makeNodeId } from "../../../src/kernel/ids.ts";
import { FETCH_SLOTS } from "../../../src/replication/limits.ts";
import { type Message, Replica } from "./replica.ts";

/** The size of a log entry, as the test replica estimates it. */
const ENTRY_BYTES = 50;
const STEP_MS = 10;

interface Path {
  readonly roundTripMs: number;
  readonly bytesPerMs: number;
}

/** One reader that fetches the logs of several nodes over one shared, queued link, in virtual time. */
class SharedLink {
  readonly reader: Replica;
  readonly owners: readonly Replica[];
  readonly hung = new Set<Replica>();
  nowMs = 0;
  entriesSent = 0;
  longestQueueMs = 0;
  readonly #path: Path;
  #inFlight: { atMs: number; from: Replica; to: Replica; message: Message }[] = [];
  #freeAtMs = 0;

  constructor(owners: number, path: Path) {
    const replica = (name: string) =>
      new Replica(makeNodeId(name, makeIncarnation(1, [0, 1])), path.roundTripMs);
    this.#path = path;
    this.reader = replica("reader");
    this.owners = Array.from({ length: owners }, (_, index) => replica(`owner${index}`));
  }

  /** Makes each node write new log entries, and drops their broadcast. */
  writeUnseen(entries: number): void {
    for (const owner of this.owners) {
      const first = owner.table(owner.id).size;
      for (let value = first; value < first + entries; value += 1)
        owner.replication.write({ key: `k${value}`, value });
      owner.replication.flush();
      owner.sent.length = 0;
    }
  }

  connect(): void {
    for (const owner of this.owners) {
      owner.replication.peerUp(this.reader.id, this.nowMs);
      this.reader.replication.peerUp(owner.id, this.nowMs);
    }
  }

  /** Runs until the reader has the logs of all owners that are not hung. Returns how long that took. */
  catchUp(eachStep = () => {}): number {
    const startMs = this.nowMs;
    const isBehind = (owner: Replica) =>
      !this.hung.has(owner) &&
      this.reader.replication.positionOf(owner.id) < owner.replication.positionOf(owner.id);
    while (this.owners.some(isBehind)) {
      if (this.nowMs > startMs + 200_000) throw new Error("The reader does not catch up.");
      eachStep();
      this.step();
    }
    return this.nowMs - startMs;
  }

  step(): void {
    for (const from of [this.reader, ...this.owners])
      for (const [to, message] of from.sent.splice(0)) this.#send(from, to, message);
    this.nowMs += STEP_MS;
    const due = this.#inFlight.filter(({ atMs }) => atMs <= this.nowMs);
    this.#inFlight = this.#inFlight.filter(({ atMs }) => atMs > this.nowMs);
    for (const { from, message, to } of due)
      if (!this.hung.has(to)) to.replication.message(from.id, message, this.nowMs);
    this.reader.tick(this.nowMs);
  }

  #send(from: Replica, toId: string, message: Message): void {
    const to = this.owners.find(({ id }) => id === toId) ?? this.reader;
    let sentAtMs = this.nowMs;
    if (to === this.reader) {
      const entries = entriesIn(message);
      this.entriesSent += entries;
      this.#freeAtMs = Math.max(this.#freeAtMs, this.nowMs) + (entries * ENTRY_BYTES) / this.#path.bytesPerMs;
      this.longestQueueMs = Math.max(this.longestQueueMs, this.#freeAtMs - this.nowMs);
      sentAtMs = this.#freeAtMs;
    }
    this.#inFlight.push({ atMs: sentAtMs + this.#path.roundTripMs / 2, from, to, message });
  }
}

function entriesIn(message: Message): number {
  if (message.kind === "snapshot") return message.entries.length;
  return message.kind === "operations" ? message.operations.length : 0;
}

function joining(owners: number, entries: number, path: Path): SharedLink {
  const link = new SharedLink(owners, path);
  link.writeUnseen(entries);
  link.connect();
  return link;
}

const FAR = { roundTripMs: 2_000, bytesPerMs: 100_000 };
const NARROW = { roundTripMs: 20, bytesPerMs: 64 };
const PATHS = [
  ["high-latency", FAR],
  ["low-bandwidth", NARROW],
] as const;

test.each(PATHS)("a node's snapshot of names and groups is sent only once over a %s link", (_, path) => {
  const link = joining(5, 9_000, path);
  link.catchUp();
  expect(link.entriesSent).toBe(5 * 9_000);
  expect(link.longestQueueMs).toBeLessThan(15_000);
  expect(link.reader.replication.counts.snapshots).toBe(5);
});

test.each(PATHS)("a long run of missed log entries is sent only once over a %s link", (_, path) => {
  const link = joining(5, 1, path);
  link.catchUp();
  link.writeUnseen(9_000);
  for (const owner of link.owners) link.reader.replication.beat(owner.id, 9_001, 0, link.nowMs);
  link.catchUp();
  expect(link.entriesSent).toBe(5 * 9_001);
  expect(link.longestQueueMs).toBeLessThan(15_000);
});

test.each([
  [10, 1],
  [200, 5],
])(
  "a joining node fetches %i entries from each of 300 peers in about %i network round trip(s)",
  (entries, roundTrips) => {
    expect(Math.round(joining(300, entries, FAR).catchUp() / FAR.roundTripMs)).toBe(roundTrips);
  },
);

test("a hung peer does not block one of the limited slots for replication transfers", () => {
  const link = joining(FETCH_SLOTS.first + 1, 2_000, NARROW);
  link.step();
  for (const owner of link.owners.slice(0, -1)) link.hung.add(owner);
  expect(link.catchUp()).toBeLessThan(5_000);
});

test("snapshot data is not sent twice when a replica repeats its request while the data is in transit", () => {
  const link = joining(1, 9_000, NARROW);
  const [owner] = link.owners as [Replica];
  const askWithRetry = () => {
    if (link.nowMs % 300 !== 0) return;
    const received = Math.ceil(link.reader.table(owner.id).size / 990);
    const request: Message =
      link.nowMs === 0
        ? { kind: "need", scope: "default", after: 0, snapshot: false, only: undefined }
        : { kind: "snapshotMore", scope: "default", id: 1, next: Math.max(1, received) };
    link.reader.sent.push([owner.id, request]);
  };
  link.catchUp(askWithRetry);
  expect(link.entriesSent).toBe(9_000);
});

test("a node ignores a request for more snapshot data after the transfer has finished", () => {
  const link = joining(1, 9_000, FAR);
  const [owner] = link.owners as [Replica];
  link.catchUp();
  const late = { kind: "snapshotMore", scope: "default", id: 1, next: 1 } as const;
  owner.replication.message(link.reader.id, late, link.nowMs + 20_000);
  expect(owner.sent).toEqual([]);
});

test("a snapshot that was not requested is ignored", () => {
  const link = joining(1, 10, FAR);
  const [owner] = link.owners as [Replica];
  link.catchUp();
  const chunk = { id: 9, upTo: 10, index: 0, last: true, pause: false, entries: [] };
  link.reader.replication.message(owner.id, { kind: "snapshot", scope: "default", ...chunk }, link.nowMs);
  expect(link.reader.table(owner.id).size).toBe(10);
});
