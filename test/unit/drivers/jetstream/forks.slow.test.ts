import fc from "fast-check";
import { expect, test } from "vitest";
import { digestBytes } from "../../../../src/kernel/hash.ts";
import { pack } from "../../../../src/kernel/values/msgpack.ts";
import { MARK_HISTORY_SIZE } from "../../../../src/lease/codec/limits.ts";
import { makeSessionId } from "../../../../src/lease/requests.ts";
import { leaseTimes } from "../../../../src/lease/settings.ts";
import { leaseRequest } from "../../../support/strict/lease-requests.ts";
import { repeated } from "../../marathon.ts";
import { ForkedLog, LogNode, SETTINGS } from "./forked-log.ts";

const { guardMs } = leaseTimes(SETTINGS);
const A = makeSessionId("a", 1);
const B = makeSessionId("b", 1);

/** Returns two nodes, each with a session and its own copy of the log. The copies are identical so far. */
function makePair() {
  const log = new ForkedLog(2);
  const [a, b] = [new LogNode(log, "a", 0), new LogNode(log, "b", 1)];
  expect([a.open(A)?.kind, b.open(B)?.kind]).toEqual(["kept", "kept"]);
  a.read();
  return { log, a, b, nodes: [a, b] };
}

/** Lets all nodes read and write until they agree on the log. Returns the number of loss reports written. */
function settle(log: ForkedLog, nodes: readonly LogNode[]): number {
  const before = log.losses;
  for (let round = 0; round < 3 * MAX_LOSS_REPORTS * nodes.length; round += 1) {
    for (const node of nodes) node.read();
    for (const node of nodes) if (node.reader.hasFullState) node.write({ kind: "status" });
    for (const node of nodes) node.read();
    if (nodes.every((node) => node.isTrusting && node.reader.mark.count === nodes[0]?.reader.mark.count)) {
      break;
    }
    log.nowMs += SETTINGS.ttlMs / 6;
  }
  return log.losses - before;
}

/**
 * The most loss reports that a node writes per divergence: one when it notices, and more if it knows a higher token
 * than the first reporter.
 */
const MAX_LOSS_REPORTS = 3;

function expectSameState(nodes: readonly LogNode[]): void {
  for (const node of nodes) {
    expect(node.isTrusting).toBe(true);
    expect(node.reader.mark).toEqual(nodes[0]?.reader.mark);
    expect(node.replica.dump()).toEqual(nodes[0]?.replica.dump());
  }
}

function endGuard(log: ForkedLog, nodes: readonly LogNode[]): void {
  log.nowMs += guardMs;
  for (const node of nodes) for (const note of node.replica.dueNotes(1_000, 10)) node.write(note);
  for (const node of nodes) node.read();
}

test("a node detects that lease log replicas have diverged when it reads another node's entry", () => {
  const { log, a, b, nodes } = makePair();
  expect(a.acquire(A, "x", [0])).toBe(1);
  // The other copy gets a different entry at the same position.
  expect(b.acquire(B, "x", [1])).toBe(1);
  expect([a.isTrusting, b.isTrusting]).toEqual([true, true]);
  a.write({ kind: "renew", session: A, connection: 1 });
  b.write({ kind: "renew", session: B, connection: 1 });
  a.read();
  expect([a.isTrusting, log.losses]).toEqual([false, 1]);
  b.read();
  expect([b.isTrusting, b.reader.mark.epoch]).toEqual([true, b.reader.highestEpoch]);
  expect(settle(log, nodes)).toBeLessThanOrEqual(MAX_LOSS_REPORTS * 2);
  expectSameState(nodes);
  for (const node of nodes) expect(node.ask({ kind: "status" })).toMatchObject({ kind: "guarded" });
  endGuard(log, nodes);
  expect(a.ask({ kind: "renew", session: A, connection: 1 })).toEqual({ kind: "noSession" });
  expect(b.open(makeSessionId("b", 2))).toMatchObject({ kind: "kept" });
  expect(b.acquire(makeSessionId("b", 2))).toBe(2);
  a.read();
  expectSameState(nodes);
});

test("a node grants no lease once it detects that its replica of the lease log has diverged", () => {
  const { a, b } = makePair();
  a.ask({ kind: "status" }, [0]);
  // As far as any node can tell, the missing entry was still in flight.
  b.ask({ kind: "status" });
  expect(a.ask({ kind: "status" })).toBeDefined();
  b.ask({ kind: "status" });
  expect(a.acquire(A)).toBeUndefined();
  expect(a.tokens).toEqual([]);
});

test.each<[string, (pair: ReturnType<typeof makePair>) => void]>([
  ["one log replica loses its last entry", ({ a }) => a.ask({ kind: "status" }, [0])],
  [
    "one log replica's entries shift by one position",
    ({ a, b }) => {
      b.write({ kind: "renew", session: A, connection: 1 }, [1]);
      for (let each = 0; each < 5; each += 1) a.ask({ kind: "status" });
    },
  ],
  [
    "two messages are swapped in one log replica",
    ({ a }) => {
      a.write({ kind: "renew", session: A, connection: 1 }, [0]);
      a.write({ kind: "status" });
      a.write({ kind: "renew", session: A, connection: 1 }, [1]);
    },
  ],
  [
    "one message gets different timestamps in two log replicas",
    ({ log, a }) => {
      a.write({ kind: "status" }, [0]);
      const [message] = log.copies[0]?.slice(-1) ?? [];
      if (message !== undefined) log.put(1, { ...message, writtenMs: message.writtenMs + 1 });
    },
  ],
  [
    "one log replica gets an extra entry just before a snapshot",
    ({ a, b }) => {
      a.ask({ kind: "status" }, [0]);
      a.writeSnapshot();
      b.read();
    },
  ],
  [
    "a data loss report reaches only one log replica",
    ({ a }) => a.ask({ kind: "lost", epoch: 3, maxToken: 0 }, [0]),
  ],
  [
    "two data loss reports reach the log replicas in different orders",
    ({ a, b }) => {
      a.write({ kind: "lost", epoch: 3, maxToken: 5 }, [0]);
      b.write({ kind: "lost", epoch: 4, maxToken: 2 }, [1]);
      b.write({ kind: "status" });
      a.write({ kind: "lost", epoch: 3, maxToken: 5 }, [1]);
      b.write({ kind: "lost", epoch: 4, maxToken: 2 }, [0]);
    },
  ],
])("nodes agree on leases again after %s", (_what, diverge) => {
  const pair = makePair();
  const { log, nodes } = pair;
  diverge(pair);
  settle(log, nodes);
  expect(log.losses).toBeGreaterThan(0);
  expect(log.losses).toBeLessThanOrEqual(MAX_LOSS_REPORTS * 2);
  expectSameState(nodes);
});

test("a lagging replica or a malformed message is not mistaken for a diverged lease log", () => {
  const { log, a, b, nodes } = makePair();
  for (let each = 0; each < 20; each += 1) a.ask({ kind: "status" });
  log.append("entry", Uint8Array.of(0xc1), [0]);
  b.write({ kind: "status" });
  expect(settle(log, nodes)).toBe(0);
  expectSameState(nodes);
});

test("a node reports no data loss if the lease log's replicas diverged but have already been reconciled", () => {
  const { log, a, b, nodes } = makePair();
  a.acquire(A, "x", [0]);
  b.acquire(B, "x", [1]);
  settle(log, nodes);
  for (const copy of [0, 1]) {
    const late = new LogNode(log, `late ${copy}`, copy);
    expect(settle(log, [late, ...nodes])).toBe(0);
    expectSameState([late, ...nodes]);
  }
});

test("a stale snapshot written after the lease log lost data does not restore the old state", () => {
  const { log, a, b, nodes } = makePair();
  expect(a.acquire(A, "x", [0])).toBe(1);
  for (let each = 0; each < 2; each += 1) b.ask({ kind: "status" });
  a.read();
  expect(a.isTrusting).toBe(false);
  const before = a.reader.snapshot();
  settle(log, nodes);
  expect(before.mark.epoch).toBeLessThan(a.reader.mark.epoch);
  const stale = new LogNode(log, "stale", 0);
  stale.reader.take(log.copies[0]?.[0] as never);
  stale.writeSnapshot();
  for (const node of nodes) node.read();
  const late = new LogNode(log, "late", 1);
  expect(settle(log, [late, ...nodes])).toBe(0);
  expectSameState([late, ...nodes]);
});

test("a node restores the highest fencing token it saw after the lease log loses data", () => {
  const { log, a, b, nodes } = makePair();
  a.ask({
    kind: "acquire",
    session: A,
    connection: 1,
    items: [{ name: "x", claim: 1, proposal: 900, value: new Uint8Array(0), ticket: undefined }],
  });
  expect(a.replica.maxToken).toBe(900);
  const late = new LogNode(log, "late", 1);
  late.write({ kind: "lost", epoch: 7, maxToken: 5 });
  expect(settle(log, [a, b])).toBeGreaterThan(0);
  expectSameState(nodes);
  expect(b.replica.maxToken).toBe(900);
});

test("repeated reports of data loss in the lease log are rate-limited", () => {
  const { log, a } = makePair();
  for (let each = 0; each < 400; each += 1) {
    // An author whose entries never match the log.
    const stranger = new LogNode(log, "stranger", 1);
    stranger.reader.take({ kind: "entry", data: Uint8Array.of(0xc1), at: 1, writtenMs: 0 });
    for (const message of log.copies[0] ?? []) stranger.reader.take({ ...message, writtenMs: each });
    stranger.write({ kind: "status" }, [0]);
    a.read();
    log.nowMs += SETTINGS.ttlMs / 100;
  }
  expect(log.losses).toBeGreaterThan(10);
  expect(log.losses).toBeLessThanOrEqual((400 / 100) * 6 + 1);
});

test("when two nodes report data loss in the lease log, both adopt the higher generation number", () => {
  const { log, a, b, nodes } = makePair();
  a.write({ kind: "lost", epoch: 4, maxToken: 0 });
  a.read();
  b.write({ kind: "lost", epoch: 3, maxToken: 0 });
  a.write({ kind: "status" });
  expect(settle(log, nodes)).toBe(0);
  expectSameState(nodes);
  expect(b.reader.mark.epoch).toBe(4);
});

test.each([
  ["detects that lease log replicas have diverged if the divergence is recent", MARK_HISTORY_SIZE - 5, true],
  [
    "does not detect a divergence of lease log replicas that is older than its cached checksums",
    MARK_HISTORY_SIZE + 5,
    false,
  ],
])("a node %s", (_label, behind, isForked) => {
  const { a, b } = makePair();
  b.ask({ kind: "status" }, [1]);
  for (let each = 0; each < behind; each += 1) a.write({ kind: "status" }, [0]);
  a.read();
  // These are the node's own entries, all written before it had read any of them.
  expect(a.reader.isForked).toBe(false);
  b.write({ kind: "status" });
  a.read();
  expect(a.reader.isForked).toBe(isForked);
});

test("a node that starts from a snapshot does not mistake older lease log entries for a divergence", () => {
  const { log, a, b, nodes } = makePair();
  b.write({ kind: "status" });
  for (let each = 0; each < 5; each += 1) a.ask({ kind: "status" });
  a.writeSnapshot();
  log.purgeBefore(a.reader.last.at + 1);
  const late = new LogNode(log, "late", 1);
  late.read();
  b.write({ kind: "status" });
  late.read();
  expect([late.reader.hasFullState, late.reader.isForked]).toEqual([true, false]);
  expect(settle(log, [late, ...nodes])).toBe(0);
  expectSameState([late, ...nodes]);
});

test("a node does not compact the lease log on reading a snapshot from a diverged replica", () => {
  const { log, a, b } = makePair();
  a.writeSnapshot();
  a.read();
  b.read();
  a.ask({ kind: "status" }, [0]);
  b.ask({ kind: "status" }, [1]);
  const before = log.firstOf(1);
  a.writeSnapshot([1]);
  b.read();
  expect(b.reader.isForked).toBe(true);
  expect(log.firstOf(1)).toBe(before);
});

test("the lease log's checksum depends on every byte, its position, and all earlier entries", () => {
  const data = fc.uint8Array({ minLength: 1, maxLength: 40 });
  fc.assert(
    fc.property(data, fc.nat(), fc.integer({ min: 1, max: 255 }), fc.nat(), (bytes, index, by, start) => {
      const other = Uint8Array.from(bytes, (byte, at) => (at === index % bytes.length ? byte ^ by : byte));
      const digest = digestBytes(bytes, start);
      expect(Number.isSafeInteger(digest)).toBe(true);
      expect(digestBytes(other, start)).not.toBe(digest);
      expect(digestBytes(bytes, start + 1)).not.toBe(digest);
      expect(digestBytes(bytes, start + 2 ** 32)).not.toBe(digest);
      expect(digestBytes(Uint8Array.of(...bytes, 0), start)).not.toBe(digest);
    }),
  );
});

test("a lease log that starts with an entry in an older format is reported as misconfigured", () => {
  const { log, a } = makePair();
  const node = new LogNode(new ForkedLog(1), "n", 0);
  const old = pack(["old", 1, 1, "an older one", "open", A, 1]);
  node.reader.take({ kind: "entry", data: old, at: 1, writtenMs: 1 });
  const [message] = log.copies[0] ?? [];
  if (message === undefined) throw new Error("nothing was written");
  const result = node.reader.take({ ...message, at: 2 });
  expect(result).toMatchObject({ reply: { kind: "misconfigured", theirs: "an older one" } });
  expect(a.replica.accepts("c")).toBe(true);
  expect(node.replica.accepts("c")).toBe(false);
});

const nodeIndex = fc.nat(3);
const copyIndex = fc.nat(1);
const step = fc.oneof(
  {
    weight: 6,
    arbitrary: fc.record({ kind: fc.constant("ask" as const), node: nodeIndex, request: leaseRequest }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant("leak" as const),
      node: nodeIndex,
      request: leaseRequest,
      copy: copyIndex,
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constant("read" as const), node: nodeIndex, most: fc.nat(5) }),
  },
  fc.record({ kind: fc.constant("swap" as const), copy: copyIndex }),
  fc.record({ kind: fc.constant("drop" as const), copy: copyIndex }),
  fc.record({ kind: fc.constant("snapshot" as const), node: nodeIndex }),
  fc.record({ kind: fc.constant("move" as const), node: nodeIndex, copy: copyIndex }),
  fc.record({ kind: fc.constant("join" as const), copy: copyIndex }),
  fc.record({
    kind: fc.constant("lose" as const),
    node: nodeIndex,
    copy: copyIndex,
    epoch: fc.integer({ min: 1, max: 5 }),
  }),
  fc.record({ kind: fc.constant("time" as const), ms: fc.nat(3_000) }),
);
type Step = typeof step extends fc.Arbitrary<infer S> ? S : never;

/** Swaps or drops messages that no node has read from this copy yet, as a faulty server might. */
function corruptUnread(log: ForkedLog, nodes: readonly LogNode[], copy: number, how: "swap" | "drop"): void {
  const messages = log.copies[copy] ?? [];
  const readUpTo = Math.max(
    0,
    ...nodes.filter((node) => node.copy === copy).map(({ reader }) => reader.last.at),
  );
  const taken = messages.splice(-2, 2);
  const isUnread = taken.length === 2 && taken.every(({ at }) => at > readUpTo);
  const [first, second] = taken;
  if (!isUnread || first === undefined || second === undefined) messages.push(...taken);
  else for (const each of how === "swap" ? [second, first] : [second]) log.put(copy, each);
}

function applyStep(log: ForkedLog, nodes: LogNode[], each: Step): void {
  const node = "node" in each ? nodes[each.node % nodes.length] : undefined;
  switch (each.kind) {
    case "ask":
      node?.write(each.request);
      return;
    case "leak":
      node?.ask(each.request, [each.copy]);
      return;
    case "read":
      node?.read(each.most);
      return;
    case "swap":
    case "drop":
      corruptUnread(log, nodes, each.copy, each.kind);
      return;
    case "snapshot":
      node?.writeSnapshot();
      return;
    case "move":
      if (node !== undefined) node.copy = each.copy;
      return;
    case "join":
      if (nodes.length < 4) nodes.push(new LogNode(log, `late ${nodes.length}`, each.copy));
      return;
    case "lose":
      node?.write({ kind: "lost", epoch: each.epoch, maxToken: 0 }, [each.copy]);
      return;
    case "time":
      log.nowMs += each.ms;
      return;
  }
}

test("nodes converge on the same lease state after any divergence of the log's replicas", () => {
  fc.assert(
    fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
      const { log, nodes: pair } = makePair();
      const nodes = [...pair];
      for (const each of steps) applyStep(log, nodes, each);
      // A node that finds neither the start of the log nor a snapshot cannot take part.
      for (const node of nodes) node.read();
      const inside = nodes.filter(({ reader }) => reader.hasFullState);
      expect(settle(log, inside)).toBeLessThanOrEqual(MAX_LOSS_REPORTS * inside.length);
      expectSameState(inside);
      endGuard(log, inside);
      const known = Math.max(0, ...inside.flatMap(({ tokens }) => tokens));
      const [winner] = inside;
      if (winner === undefined) return;
      log.nowMs += SETTINGS.ttlMs;
      for (const note of winner.replica.dueNotes(1_000, 100)) winner.write(note);
      for (const node of inside) node.read();
      expect(winner.open(makeSessionId("winner", 1))).toMatchObject({ kind: "kept" });
      expect(winner.acquire(makeSessionId("winner", 1))).toBeGreaterThan(known);
      for (const node of inside) node.read();
      expectSameState(inside);
    }),
    { numRuns: repeated(100) },
  );
});
