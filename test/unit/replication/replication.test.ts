import { beforeEach, describe, expect, test } from "vitest";
import { NumberedLog } from "../../../src/kernel/collections/numbered-log.ts";
import { makeIncarnation, makeNodeId, type NodeId } from "../../../src/kernel/ids.ts";
import {
  MAX_CONCURRENT_SNAPSHOTS,
  MESSAGES_PER_REPLY,
  OPERATIONS_PER_MESSAGE,
  REPLIES_PER_RETRY,
  RETAINED_OPERATIONS,
  SNAPSHOT_IDLE_MS,
} from "../../../src/replication/limits.ts";
import { LogBudgets } from "../../../src/replication/log-budgets.ts";
import { LARGE, type Message, Replica } from "./replica.ts";

describe("a replicated log", () => {
  let owner: Replica;
  let reader: Replica;
  let nowMs: number;

  beforeEach(() => {
    nowMs = 0;
    owner = new Replica(makeNodeId("owner", makeIncarnation(1, [0, 1])));
    reader = new Replica(makeNodeId("reader", makeIncarnation(1, [0, 2])));
    owner.replication.peerUp(reader.id, 0);
    reader.replication.peerUp(owner.id, 0);
    exchange();
  });

  /** Delivers messages in both directions until none are left. */
  function exchange(loses: (message: Message) => boolean = () => false): void {
    while (owner.sent.length + reader.sent.length > 0) {
      for (const [from, to] of [
        [owner, reader],
        [reader, owner],
      ] as const) {
        for (const [, message] of from.sent.splice(0)) {
          if (!loses(message)) to.replication.message(from.id, message, nowMs);
        }
      }
    }
  }

  function beat(): void {
    const { replication } = owner;
    const digest = [...owner.table(owner.id).values()].reduce((sum, { sequence }) => sum + sequence, 0);
    reader.replication.beat(owner.id, replication.positionOf(owner.id), digest, 0);
  }

  function same(): void {
    expect(reader.replication.positionOf(owner.id)).toBe(owner.replication.positionOf(owner.id));
    expect(reader.table(owner.id)).toEqual(owner.table(owner.id));
  }

  test("log entries that are written together are broadcast in one message", () => {
    owner.write(1, 2, 3);
    expect(owner.sent.map(([to, message]) => [to, message.kind])).toEqual([["all", "operations"]]);
    exchange();
    same();
  });

  test("a peer that has missed more log entries than are retained gets a snapshot", () => {
    owner.write(1);
    exchange();
    for (let value = LARGE; value < LARGE + 11; value += 1) owner.write(value);
    owner.sent.length = 0;
    beat();
    exchange();
    same();
    expect(reader.replication.counts).toMatchObject({ repairs: 0, snapshots: 1 });
  });

  test("the buffer for log entries that arrive out of order is bounded in bytes", () => {
    owner.write(1);
    owner.sent.length = 0;
    for (let value = LARGE; value < LARGE + 12; value += 1) owner.write(value);
    exchange((message) => message.kind === "need");
    expect(reader.replication.counts.heldDropped).toBeGreaterThanOrEqual(2);
    reader.replication.peerDown(owner.id);
    expect(reader.budgets.held.used).toBe(0);
  });

  test("a replicated log fills a gap from the sender's recent entries, and applies nothing twice", () => {
    owner.write(1);
    exchange();
    owner.write(2);
    owner.sent.length = 0;
    owner.write(3);
    exchange();
    same();
    expect(reader.replication.counts).toMatchObject({ gaps: 1, repairs: 1, snapshots: 0 });
  });

  test("a replicated log detects from a heartbeat that the last entries were lost", () => {
    owner.write(1, 2);
    owner.sent.length = 0;
    beat();
    exchange();
    same();
  });

  test("a replicated log retries when its request for missing entries is lost", () => {
    owner.write(1, 2);
    owner.sent.length = 0;
    beat();
    exchange((message) => message.kind === "need");
    expect(reader.replication.positionOf(owner.id)).toBe(0);
    nowMs = 2_000;
    reader.tick(nowMs);
    exchange();
    same();
  });

  test("a replica with no log entries gets a snapshot instead of the full history", () => {
    owner.write(1, 11, 21);
    owner.sent.length = 0;
    beat();
    exchange();
    same();
    expect(reader.replication.counts).toMatchObject({ repairs: 0, snapshots: 1 });
  });

  test("a replicated log uses a snapshot when the missing entries are no longer retained", () => {
    for (let index = 0; index <= RETAINED_OPERATIONS; index += 1) owner.write(index);
    owner.sent.length = 0;
    beat();
    exchange();
    same();
    expect(reader.replication.counts.snapshots).toBe(1);
  });

  test("a multi-part snapshot completes despite concurrent writes and lost parts", () => {
    const keys = 40 * OPERATIONS_PER_MESSAGE;
    for (let value = 0; value < keys; value += 1) owner.replication.write({ key: `k${value}`, value });
    for (let value = 0; value <= RETAINED_OPERATIONS; value += 1)
      owner.replication.write({ key: "hot", value });
    owner.replication.flush();
    owner.sent.length = 0;
    beat();
    const seen = new Set<number>();
    for (let round = 1; round < 200 && reader.replication.positionOf(owner.id) === 0; round += 1) {
      owner.write(round);
      exchange((message) => {
        if (message.kind !== "snapshot" || seen.has(message.index)) return false;
        seen.add(message.index);
        return message.index % 7 === 6;
      });
      nowMs = round * 1_000;
      reader.tick(nowMs);
    }
    exchange();
    same();
    expect(seen.size).toBeGreaterThan(40);
  });

  test("a new node receives each part of a large snapshot once and applies it on arrival", () => {
    const parts = 3 * MESSAGES_PER_REPLY;
    for (let key = 0; key < parts * OPERATIONS_PER_MESSAGE; key += 1)
      owner.replication.write({ key: `large${key}`, value: key });
    owner.replication.flush();
    owner.sent.length = 0;
    const newcomer = new Replica(makeNodeId("newcomer", makeIncarnation(1, [0, 3])));
    owner.replication.peerUp(newcomer.id, 0);
    newcomer.replication.peerUp(owner.id, 0);
    const known: number[] = [];
    // The two nodes take turns reading one message each.
    while (owner.sent.length + newcomer.sent.length > 0) {
      const [, asked] = newcomer.sent.shift() ?? [];
      if (asked !== undefined) owner.replication.message(newcomer.id, asked, 0);
      const [, told] = owner.sent.shift() ?? [];
      if (told?.kind !== "snapshot") continue;
      // The next request or part must already be in flight before this part is read.
      if (!told.last && told.index > 0) expect(owner.sent.length + newcomer.sent.length).toBeGreaterThan(0);
      expect(newcomer.replication.isSynced(owner.id)).toBe(false);
      newcomer.replication.message(owner.id, told, 0);
      if (told.index > 0) known.push(newcomer.table(owner.id).size);
    }
    expect(known.length).toBeGreaterThanOrEqual(parts);
    expect(new Set(known).size).toBe(known.length);
    expect(newcomer.replication.isSynced(owner.id)).toBe(true);
    expect(newcomer.table(owner.id)).toEqual(owner.table(owner.id));
  });

  test("a replica requests a snapshot when its checksum differs from the source's", () => {
    owner.write(1, 2, 3);
    exchange();
    reader.table(owner.id).delete("k2");
    beat();
    exchange();
    same();
    expect(reader.replication.counts).toMatchObject({ digestMismatches: 1, snapshots: 1 });
  });

  test.each([
    [
      "for missing log entries",
      { kind: "need", scope: "default", after: 1, snapshot: false, only: undefined },
    ],
    ["for a snapshot", { kind: "need", scope: "default", after: 0, snapshot: true, only: undefined }],
    ["for the same part of a snapshot", { kind: "snapshotMore", scope: "default", id: 1, next: 1 }],
    ["for an unknown snapshot", { kind: "snapshotMore", scope: "default", id: 99, next: 3 }],
  ] as const)("repeated replication requests are rate-limited per peer (requests %s)", (_, question) => {
    const other = makeNodeId("other", makeIncarnation(1, [0, 3]));
    owner.replication.peerUp(other, 0);
    for (let value = 0; value < 40 * OPERATIONS_PER_MESSAGE; value += 1)
      owner.replication.write({ key: `k${value}`, value });
    owner.replication.flush();
    const { counts } = owner.replication;
    owner.replication.message(
      reader.id,
      { kind: "need", scope: "default", after: 0, snapshot: true, only: undefined },
      0,
    );
    owner.sent.length = 0;
    for (let index = 0; index < 1_000; index += 1) owner.replication.message(reader.id, question, 0);
    expect(owner.sent.length).toBeLessThanOrEqual(REPLIES_PER_RETRY * MESSAGES_PER_REPLY);
    expect(counts.questionsIgnored).toBeGreaterThan(900);
    owner.sent.length = 0;
    owner.replication.message(
      other,
      { kind: "need", scope: "default", after: 1, snapshot: false, only: undefined },
      0,
    );
    expect(owner.sent.length).toBeGreaterThan(0);
    owner.sent.length = 0;
    owner.replication.message(reader.id, question, SNAPSHOT_IDLE_MS);
    expect(owner.sent.length).toBeGreaterThan(0);
  });

  test("a replica fills two gaps in a log one after the other", () => {
    owner.write(0);
    exchange();
    for (const value of [1, 2, 3, 4]) owner.write(value);
    const [first, second, , fourth] = owner.sent.splice(0).map(([, message]) => message);
    for (const message of [second, fourth, first])
      if (message !== undefined) reader.replication.message(owner.id, message, nowMs);
    expect(reader.replication.positionOf(owner.id)).toBe(3);
    exchange();
    same();
    expect(reader.budgets.held.used).toBe(0);
  });

  test("a snapshot that is older than the applied log is ignored", () => {
    owner.write(1, 2);
    exchange();
    const chunk = { id: 9, upTo: 1, index: 0, last: true, pause: false, entries: [] };
    reader.replication.message(owner.id, { kind: "snapshot", scope: "default", ...chunk }, nowMs);
    same();
  });

  test("a node at its limit of concurrent snapshot transfers starts another once one has gone idle", () => {
    for (let value = 0; value <= MESSAGES_PER_REPLY * OPERATIONS_PER_MESSAGE; value += 1)
      owner.replication.write({ key: `k${value}`, value });
    const isServed = (index: number) => {
      const peer = makeNodeId(`peer${index}`, makeIncarnation(1, [0, 3]));
      owner.replication.peerUp(peer, nowMs);
      owner.replication.message(
        peer,
        { kind: "need", scope: "default", after: 0, snapshot: true, only: undefined },
        nowMs,
      );
      return owner.sent.splice(0).some(([, { kind }]) => kind === "snapshot");
    };
    for (let index = 0; index < MAX_CONCURRENT_SNAPSHOTS; index += 1) expect(isServed(index)).toBe(true);
    expect(isServed(MAX_CONCURRENT_SNAPSHOTS)).toBe(false);
    const served = [SNAPSHOT_IDLE_MS - 1, SNAPSHOT_IDLE_MS].map((atMs) => {
      owner.tick(atMs);
      return owner.sent.some(([, { kind }]) => kind === "snapshot");
    });
    expect(served).toEqual([false, true]);
  });

  test("a node busy with snapshot transfers queues further requests, so peers need not ask again", () => {
    for (let value = 0; value <= MESSAGES_PER_REPLY * OPERATIONS_PER_MESSAGE; value += 1)
      owner.replication.write({ key: `k${value}`, value });
    const peers = Array.from({ length: MAX_CONCURRENT_SNAPSHOTS + 3 }, (_, index) =>
      makeNodeId(`peer${index}`, makeIncarnation(1, [0, 3])),
    );
    for (const peer of peers) {
      owner.replication.peerUp(peer, nowMs);
      owner.replication.message(
        peer,
        { kind: "need", scope: "default", after: 0, snapshot: true, only: undefined },
        nowMs,
      );
    }
    const [gone] = peers.splice(-2, 1) as [NodeId];
    owner.replication.peerDown(gone);
    const finished: string[] = [];
    for (let sent = owner.sent.shift(); sent !== undefined; sent = owner.sent.shift()) {
      const [to, message] = sent;
      if (message.kind !== "snapshot" || to === "all") continue;
      if (message.last) finished.push(to);
      const more = {
        kind: "snapshotMore",
        scope: "default",
        id: message.id,
        next: message.index + 1,
      } as const;
      if (message.pause) owner.replication.message(to, more, nowMs);
    }
    expect(finished).toEqual(peers);
  });

  test("a node fetches a peer's data from scratch when that peer returns after being declared down", () => {
    owner.write(1, 2, 3);
    exchange();
    reader.replication.peerDown(owner.id);
    reader.tables.delete(owner.id);
    owner.write(4);
    exchange();
    expect(reader.tables.get(owner.id)).toBe(undefined);
    reader.replication.peerUp(owner.id, 0);
    exchange();
    same();
  });
});

test("a node's log retains only its most recent entries", () => {
  const log = new NumberedLog<number>(RETAINED_OPERATIONS, new LogBudgets().tails);
  const values = Array.from({ length: RETAINED_OPERATIONS + 10 }, (_, index) => index + 1);
  expect(values.filter((value) => log.append(value, 100) !== value)).toEqual([]);
  expect(log.after(RETAINED_OPERATIONS + 7, 100)).toEqual(
    [8, 9, 10].map((value) => RETAINED_OPERATIONS + value),
  );
  expect(log.after(10, 3)).toEqual([11, 12, 13]);
  expect(log.after(9, 3)).toBe(undefined);
  expect(log.after(log.position, 3)).toEqual([]);
  expect(log.after(log.position + 1, 3)).toBe(undefined);
});
