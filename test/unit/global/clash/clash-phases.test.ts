import { expect, test, vi } from "vitest";
import { ClashCoordinator } from "../../../../src/global/clash/clash-coordinator.ts";
import { ClashParticipant } from "../../../../src/global/clash/clash-participant.ts";
import type { ClashMessage } from "../../../../src/global/messages.ts";
import { OwnEntries } from "../../../../src/global/own-entries.ts";
import { TOMBSTONE_SERIAL } from "../../../../src/global/table/name-ops.ts";
import { makePid, type NodeId } from "../../../../src/kernel/ids.ts";
import { MIN_RETRY_MS } from "../../../../src/kernel/time/retry-delay.ts";
import { retainedBy } from "../../retained.ts";
import { drop, metaOf, nodeNamed, put, stampAt } from "../entries.ts";
import { FakeNameContext } from "../fake-name-context.ts";

const [a, b, c] = [nodeNamed("a"), nodeNamed("b"), nodeNamed("c")];
const FIRST = `${a}:1`;
const RELEASED = ["unpromise a", "unpromise b"];
/** The log entry with which b's registration wins. */
const B_WINS = put("x", { id: 1, atMs: 2, supersedes: [{ owner: a, id: 1, how: "clashExit" }] });

/** Node a coordinates a conflict over "x" with b, and has asked itself for the first lock. Actions return what they sent. */
function setUp(younger = put("x", { atMs: 2 })) {
  const context = new FakeNameContext(a);
  const { recorded } = context;
  const entries = new OwnEntries(context);
  const coordinator = new ClashCoordinator(context, entries, () => 0);
  const sent = () => context.sent.splice(0).map(([to, { kind }]) => `${kind} ${to[0]}`);
  const receive = (from: NodeId, kind: string, fields = {}, nowMs = 0) => {
    const plain = { clash: FIRST, name: "x", id: 1, status: { kind: "promised" }, position: 1, known: [] };
    coordinator.message(from, { kind, ...plain, ...fields } as unknown as ClashMessage, nowMs);
    return sent();
  };
  const apply = (from: NodeId, sequence: number, operation: Parameters<typeof recorded.apply>[2]) => {
    recorded.apply(from, sequence, operation);
    coordinator.nameTouched("x", 0);
    return sent();
  };
  const tick = (nowMs: number) => {
    coordinator.tick(nowMs);
    return sent();
  };
  const lockAll = (nowMs = 0) => [a, b].map((node) => receive(node, "promised", {}, nowMs));
  const chooseB = (nowMs = 0) => {
    lockAll();
    const winner = makePid(b, 1);
    coordinator.resolved(FIRST, { kind: "keep", winner, meta: undefined, losers: "exit" }, nowMs);
    return sent();
  };
  apply(a, 1, put("x", { atMs: 1 }));
  apply(b, 1, younger);
  return { apply, chooseB, context, coordinator, lockAll, entries, receive, recorded, sent, tick };
}

test.each([
  ["by a node that it has not asked yet", b, {}],
  ["for another registration", a, { id: 2 }],
])("a name clash's coordinator ignores a lock that is granted %s", (_label, from, fields) => {
  const { receive } = setUp();
  expect([receive(from, "promised", fields), receive(a, "promised")]).toEqual([[], ["promise b"]]);
});

test.each([
  ["releases a lock that is granted late", "promised", ["unpromise b"]],
  ["ignores a late 'already locked' reply", "busy", []],
  ["ignores a late 'registration is gone' reply", "gone", []],
])("a coordinator %s for an earlier name clash", (_claim, kind, expected) => {
  const { receive } = setUp();
  expect(receive(b, "promised", { clash: "earlier", status: { kind } })).toEqual(expected);
});

test.each(["busy", "gone"])(
  "resolving a name clash is retried with backoff while a registration to be locked is %s",
  (kind) => {
    const { receive, tick } = setUp();
    receive(a, "promised");
    expect(receive(b, "promised", { status: { kind } }, 100)).toEqual(RELEASED);
    expect(receive(a, "promised", {}, 100)).toEqual([]);
    expect([399, 400].map(tick)).toEqual([[], [...RELEASED, "promise a"]]);
    receive(a, "promised", { clash: `${a}:2`, status: { kind } }, 500);
    expect([1_099, 1_100].map(tick)).toEqual([[], [...RELEASED, "promise a"]]);
  },
);

test("a name clash's coordinator sends an unanswered lock request three times with backoff, then starts over", () => {
  const { tick } = setUp();
  const steps = Array.from({ length: 66 }, (_, index) => 100 * (index + 1))
    .map((nowMs) => `${nowMs} ${tick(nowMs).at(-1)}`)
    .filter((step) => !step.endsWith("undefined"));
  expect(steps).toEqual([
    ...["300 promise a", "900 promise a", "2100 unpromise b"],
    ...["2400 promise a", "3000 promise a", "4200 promise a", "6600 unpromise b"],
  ]);
});

test("the retry delay of a name clash follows the round trip to the most distant competing node", () => {
  const { apply, context, receive, tick } = setUp();
  Object.assign(context.node, { roundTripMs: (node: NodeId) => (node === b ? 500 : 0) });
  expect(apply(c, 1, put("x", { atMs: 3 }))).toEqual([...RELEASED, "promise a"]);
  receive(a, "promised", { clash: `${a}:2` }, 200);
  expect([1_199, 1_200].map(tick)).toEqual([[], ["promise b"]]);
});

test.each([
  ["the other competing process exits", b, drop("x")],
  ["an older registration appears", c, put("x", { atMs: 0 })],
])("a name clash's coordinator releases its locks and stops when %s", (_label, node, operation) => {
  const { apply, coordinator } = setUp();
  expect([apply(node, 2, operation), coordinator.size]).toEqual([RELEASED, 0]);
});

test("resolving a name clash starts over if a registration is replaced just before the resolver runs", () => {
  const { context, receive, recorded } = setUp();
  receive(a, "promised");
  recorded.apply(b, 2, put("x", { atMs: 3 }));
  expect([receive(b, "promised"), context.effects]).toEqual([[...RELEASED, "promise a"], []]);
});

test.each([
  ["a competing node's updates", { position: 2 }, b],
  ["third-party updates that a competing node has seen", { known: [{ owner: c, sequence: 2 }] }, c],
])("resolving a name clash waits for %s, unless their source goes down", (_label, fields, awaited) => {
  const { context, receive, tick } = setUp();
  receive(a, "promised");
  receive(b, "promised", fields);
  tick(1);
  expect(context.counts.resolverRuns).toBe(0);
  Object.assign(context.log, { follows: (node: NodeId) => node !== awaited });
  tick(2);
  expect(context.counts.resolverRuns).toBe(1);
});

test("a clash resolver's timeout counts from its call, and its late result is ignored", () => {
  const { context, coordinator, lockAll, sent, tick } = setUp();
  lockAll(200);
  const timeoutMs = 200 + context.limits.resolverMs;
  expect([timeoutMs - 1, timeoutMs].map(tick)).toEqual([[], ["pin a"]]);
  coordinator.resolved(FIRST, { kind: "failed" }, timeoutMs);
  expect([sent(), context.counts]).toMatchObject([[], { resolverTimeouts: 1, resolverFailures: 1 }]);
});

test("the commit message of a name clash describes the competing registrations in their latest state", () => {
  const replaced = { owner: c, id: 9, how: "takenOver" } as const;
  const { apply, context, coordinator, lockAll } = setUp();
  apply(b, 2, put("x", { id: 1, atMs: 2, meta: "new", supersedes: [replaced] }));
  lockAll();
  const meta = metaOf("merged");
  coordinator.resolved(FIRST, { kind: "keep", winner: makePid(a, 1), meta, losers: "notify" }, 0);
  const contenders = [
    { pid: makePid(a, 1), stamp: stampAt(1), revision: 1 },
    { pid: makePid(b, 1), stamp: stampAt(2), revision: 2 },
  ];
  const verdict = { id: 1, losers: [{ owner: b, id: 1 }], how: { kind: "notify" }, meta };
  expect(context.sent).toMatchObject([[a, { kind: "pin", ...verdict, contenders, inherited: [replaced] }]]);
});

test("a name clash's commit is resent until it is acknowledged, and counted once", () => {
  const { chooseB, context, coordinator, receive, tick } = setUp();
  receive(b, "pinned", { done: true });
  expect(chooseB(500)).toEqual(["pin b"]);
  expect([499 + MIN_RETRY_MS, 500 + MIN_RETRY_MS].map(tick)).toEqual([[], ["pin b"]]);
  for (const _copy of [1, 2]) receive(b, "pinned", { done: true, position: 2 });
  expect([context.counts.pins, coordinator.size]).toEqual([1, 1]);
});

test.each([
  ["counts as committed once it appears in the winner's log", B_WINS, 1, []],
  ["is discarded if the winner's log shows a newer registration instead", { ...B_WINS, id: 0 }, 0, RELEASED],
])("a name clash's result %s", (_label, entry, pins, sent) => {
  const { apply, chooseB, context, coordinator } = setUp();
  chooseB();
  expect([apply(b, 2, entry), context.counts.pins, coordinator.size]).toEqual([sent, pins, 0]);
});

test("a clash resolver's decision to free a name is discarded if the coordinator's registration has changed meanwhile", () => {
  for (const isReplaced of [false, true]) {
    const { apply, context, coordinator, lockAll, sent } = setUp();
    const write = vi.spyOn(context.log, "write");
    lockAll();
    if (isReplaced) apply(a, 2, put("x", { atMs: 1, serial: 2 }));
    coordinator.resolved(FIRST, { kind: "none", notify: true }, 0);
    expect([sent(), context.counts.pins, coordinator.size]).toEqual(
      isReplaced ? [[...RELEASED, "promise a"], 0, 1] : [[], 1, 0],
    );
    const tombstone = { serial: TOMBSTONE_SERIAL, supersedes: [{ owner: b, id: 1, how: "clashFreed" }] };
    expect(write.mock.calls).toMatchObject(isReplaced ? [] : [[tombstone]]);
  }
});

test("a coordinator releases a lock left over from an earlier name clash when the locked node asks", () => {
  const { receive } = setUp();
  const replies = [FIRST, "earlier"].map((clash) => receive(b, "promiseCheck", { clash }));
  expect(replies).toEqual([[], ["unpromise b"]]);
});

test("a coordinator forgets a committed name clash when the loser's node goes down", () => {
  const { apply, context, coordinator, lockAll, receive, sent } = setUp();
  const retained = () => retainedBy(coordinator, ["FakeNameContext", "ClashCoordinator.#entries"]);
  lockAll();
  coordinator.resolved(FIRST, { kind: "failed" }, 0);
  sent();
  apply(a, 2, put("x", { id: 1, supersedes: [{ owner: b, id: 1, how: "clashExit" }] }));
  coordinator.sweep();
  expect([FIRST, "earlier"].map((clash) => receive(b, "promiseCheck", { clash }))).toEqual([
    [],
    ["unpromise b"],
  ]);
  Object.assign(context.log, { follows: () => false });
  coordinator.sweep();
  expect(retained()).toEqual([]);
});

test("a node that grants a lock for a name clash tells the coordinator which updates to replicate first", () => {
  const { context, entries, recorded } = setUp();
  const participant = new ClashParticipant(context, entries);
  recorded.apply(a, 6, put("y"));
  recorded.apply(b, 3, put("x", { id: 1, atMs: 2 }));
  participant.message(a, { kind: "promise", scope: "default", clash: FIRST, name: "x", id: 1 });
  const known = [
    { owner: a, sequence: 1 },
    { owner: b, sequence: 3 },
  ];
  expect(context.sent).toMatchObject([[a, { kind: "promised", clash: FIRST, position: 6, known }]]);
  expect(participant.strayPromises).toBe(0);
});

test("a resolver's time in the run queue does not count", () => {
  const { context, coordinator, lockAll, tick } = setUp();
  lockAll();
  coordinator.resolved(FIRST, { kind: "queued" }, 0);
  expect(tick(60_000)).toEqual([]);
  coordinator.resolved(FIRST, { kind: "running" }, 60_000);
  const timeoutMs = 60_000 + context.limits.resolverMs;
  expect([timeoutMs - 1, timeoutMs].map(tick)).toEqual([[], ["pin a"]]);
});

test("queued clashes with a silent node do not delay other clashes", () => {
  const { coordinator, recorded, sent } = setUp();
  const clash = (peer: NodeId, sequence: number) => {
    recorded.apply(a, sequence, put(`name:${sequence}`, { atMs: 1 }));
    recorded.apply(peer, sequence, put(`name:${sequence}`, { atMs: 2 }));
    coordinator.nameTouched(`name:${sequence}`, 0);
  };
  for (let sequence = 2; sequence <= 1_100; sequence += 1) clash(b, sequence);
  expect([sent().length, coordinator.size]).toEqual([1_023, 1_100]);
  clash(c, 1_101);
  expect(sent()).toEqual(["promise a"]);
});
