import { expect, test } from "vitest";
import { makeIncarnation, makeNodeId } from "../../../src/kernel/ids.ts";
import { FETCH_SLOTS } from "../../../src/replication/limits.ts";
import { type Message, Site } from "./site.ts";

/** The size of a log entry, as the test replica estimates it. */
const ENTRY_BYTES = 50;
const STEP_MS = 10;

interface Path {
  readonly roundTripMs: number;
  readonly bytesPerMs: number;
}

/** One reader that fetches the logs of several nodes over one shared, queued link, in virtual time. */
class Star {
  readonly reader: Site;
  readonly owners: readonly Site[];
  readonly hung = new Set<Site>();
  nowMs = 0;
  entriesSent = 0;
  longestQueueMs = 0;
  readonly #path: Path;
  #inFlight: { atMs: number; from: Site; to: Site; message: Message }[] = [];
  #freeAtMs = 0;

  constructor(owners: number, path: Path) {
    const site = (name: string) => new Site(makeNodeId(name, makeIncarnation(1, [0, 1])), path.roundTripMs);
    this.#path = path;
    this.reader = site("reader");
    this.owners = Array.from({ length: owners }, (_, index) => site(`owner${index}`));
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
    const isBehind = (owner: Site) =>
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

  #send(from: Site, toId: string, message: Message): void {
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

function joining(owners: number, entries: number, path: Path): Star {
  const star = new Star(owners, path);
  star.writeUnseen(entries);
  star.connect();
  return star;
}

const FAR = { roundTripMs: 2_000, bytesPerMs: 100_000 };
const NARROW = { roundTripMs: 20, bytesPerMs: 64 };
const PATHS = [
  ["high-latency", FAR],
  ["low-bandwidth", NARROW],
] as const;

test.each(PATHS)("each node's table is sent only once over a %s link", (_, path) => {
  const star = joining(5, 9_000, path);
  star.catchUp();
  expect(star.entriesSent).toBe(5 * 9_000);
  expect(star.longestQueueMs).toBeLessThan(15_000);
  expect(star.reader.replication.counts.snapshots).toBe(5);
});

test.each(PATHS)("a long run of missed log entries is sent only once over a %s link", (_, path) => {
  const star = joining(5, 1, path);
  star.catchUp();
  star.writeUnseen(9_000);
  for (const owner of star.owners) star.reader.replication.beat(owner.id, 9_001, 0, star.nowMs);
  star.catchUp();
  expect(star.entriesSent).toBe(5 * 9_001);
  expect(star.longestQueueMs).toBeLessThan(15_000);
});

test.each([
  [10, 1],
  [200, 5],
])("fetching 300 tables of %i entries takes %i round trips", (entries, roundTrips) => {
  expect(Math.round(joining(300, entries, FAR).catchUp() / FAR.roundTripMs)).toBe(roundTrips);
});

test("hung peers lose their transfer slots", () => {
  const star = joining(FETCH_SLOTS.first + 1, 2_000, NARROW);
  star.step();
  for (const owner of star.owners.slice(0, -1)) star.hung.add(owner);
  expect(star.catchUp()).toBeLessThan(5_000);
});

test("a node does not resend queued log data when the reader retries too early", () => {
  const star = joining(1, 9_000, NARROW);
  const [owner] = star.owners as [Site];
  const askAgain = () => {
    if (star.nowMs % 300 !== 0) return;
    const received = Math.ceil(star.reader.table(owner.id).size / 990);
    const request: Message =
      star.nowMs === 0
        ? { kind: "need", scope: "default", after: 0, snapshot: false }
        : { kind: "snapshotMore", scope: "default", id: 1, next: Math.max(1, received) };
    star.reader.sent.push([owner.id, request]);
  };
  star.catchUp(askAgain);
  expect(star.entriesSent).toBe(9_000);
});

test("a late snapshot request does not start a new snapshot", () => {
  const star = joining(1, 9_000, FAR);
  const [owner] = star.owners as [Site];
  star.catchUp();
  const late = { kind: "snapshotMore", scope: "default", id: 1, next: 1 } as const;
  owner.replication.message(star.reader.id, late, star.nowMs + 20_000);
  expect(owner.sent).toEqual([]);
});

test("a snapshot that was not requested is ignored", () => {
  const star = joining(1, 10, FAR);
  const [owner] = star.owners as [Site];
  star.catchUp();
  const chunk = { id: 9, upTo: 10, index: 0, last: true, pause: false, entries: [] };
  star.reader.replication.message(owner.id, { kind: "snapshot", scope: "default", ...chunk }, star.nowMs);
  expect(star.reader.table(owner.id).size).toBe(10);
});

test("a reader sends one delayed request when an older-release peer restarts its snapshot", () => {
  const { owners, reader } = joining(1, 0, FAR);
  const [owner] = owners as [Site];
  for (const id of [1, 2, 3]) {
    for (const index of [0, 1, 2]) {
      const chunk = { id, upTo: id, index, last: false, pause: index === 2, entries: [] };
      reader.replication.message(owner.id, { kind: "snapshot", scope: "default", ...chunk }, 0);
    }
  }
  const asked = () =>
    reader.sent.flatMap(([, message]) => (message.kind === "snapshotMore" ? [message.id] : []));
  expect(asked()).toEqual([1]);
  reader.tick(10_000);
  expect(asked()).toEqual([1, 3]);
});

const RELEASED = { roundTripMs: 0, bytesPerMs: 64 };

test("requests to a silent older-release peer are repeated every 3 s without backoff", () => {
  const { reader } = joining(1, 0, RELEASED);
  const askedAtMs: number[] = [];
  for (let nowMs = 0; nowMs <= 12_000; nowMs += 100) {
    reader.tick(nowMs);
    if (reader.sent.splice(0).length > 0) askedAtMs.push(nowMs);
  }
  expect(askedAtMs).toEqual([0, 3_000, 6_000, 9_000, 12_000]);
});

test("only one transfer continues after older-release peers restart their snapshots", () => {
  const { owners, reader } = joining(2, 0, RELEASED);
  for (const id of [1, 2]) {
    reader.sent.length = 0;
    for (const owner of owners)
      for (const index of [0, 1, 2]) {
        const chunk = { id, upTo: id, index, last: false, pause: index === 2, entries: [] };
        reader.replication.message(owner.id, { kind: "snapshot", scope: "default", ...chunk }, 0);
      }
  }
  reader.tick(3_000);
  expect(reader.sent.map(([, { kind }]) => kind)).toEqual(["snapshotMore"]);
});
