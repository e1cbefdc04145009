import { expect, test, vi } from "vitest";
import { Claimer } from "../../../../src/global/arbiter/claimer.ts";
import { hasTimedOutOn, isOverdue } from "../../../../src/global/context.ts";
import { MAX_UNKNOWN_HOLDERS } from "../../../../src/global/limits.ts";
import type { ClaimMessage } from "../../../../src/global/messages.ts";
import { makePid, type NodeId } from "../../../../src/kernel/ids.ts";
import { nodeNamed, put } from "../entries.ts";
import { FakeNameContext } from "../fake-name-context.ts";

const [self, a, b, c] = [nodeNamed("s"), nodeNamed("a"), nodeNamed("b"), nodeNamed("c")];
const TIMEOUT_MS = new FakeNameContext().limits.arbiterTimeoutMs;

/** Returns a claimer whose arbiters are all still joining, unless they are added to `active`. */
function setUp(arbiters = [a, b, c]) {
  const context = new FakeNameContext(self);
  const active = new Set<NodeId>();
  const membership = {
    view: 1,
    peers: [a, b, c],
    isActive: (node: NodeId) => active.has(node),
    arbitersOf: (_name: string, skipped: ReadonlySet<NodeId>) => arbiters.filter((id) => !skipped.has(id)),
  };
  const [ended, arbiter] = [vi.fn(() => true), { handleClaim: vi.fn(), release: vi.fn() }];
  const claimer = new Claimer(context, membership as never, arbiter as never, ended);
  const sent = () => context.sent.splice(0).map(([to, { kind }]) => `${kind} ${to[0]}`);
  const begin = (takeover = false, nowMs = 0) =>
    claimer.begin({ sinceMs: 0 }, "x", takeover, undefined, nowMs);
  const reply = (from: NodeId, kind: string, fields = {}, nowMs = 0) => {
    sent();
    const plain = { scope: "default", claim: 1, name: "x", current: [] };
    claimer.message(from, { kind, ...plain, ...fields } as ClaimMessage, nowMs);
    return sent();
  };
  const tick = (nowMs: number) => {
    sent();
    claimer.tick(nowMs);
    return sent();
  };
  return { active, arbiter, begin, claimer, context, ended, reply, sent, tick };
}

test.each([
  { peer: "nearby", roundTripMs: 0, overdueMs: TIMEOUT_MS },
  { peer: "distant", roundTripMs: TIMEOUT_MS, overdueMs: 4 * TIMEOUT_MS },
  { peer: "distant and suspected", roundTripMs: TIMEOUT_MS, overdueMs: TIMEOUT_MS },
  { peer: "distant and disconnected", roundTripMs: TIMEOUT_MS, overdueMs: TIMEOUT_MS },
])(
  "a node waits $overdueMs ms for the reply to a name request from a peer that is $peer",
  ({ peer, roundTripMs, overdueMs }) => {
    const context = new FakeNameContext();
    if (peer.endsWith("suspected")) context.suspects.add(a);
    const busConnected = () => !peer.endsWith("disconnected");
    Object.assign(context.node, { roundTripMs: () => roundTripMs, busConnected });
    expect([overdueMs - 1, overdueMs].map((ms) => isOverdue(context, a, ms))).toEqual([false, true]);
  },
);

test("a name operation gives up on a suspected peer after exactly one timeout", () => {
  const context = new FakeNameContext();
  context.suspects.add(a);
  context.nowMs = TIMEOUT_MS + 5;
  const timedOut = [hasTimedOutOn(context, a, 5), hasTimedOutOn(context, a, 6), hasTimedOutOn(context, b, 0)];
  expect(timedOut).toEqual([true, false, false]);
});

test("a name request that one arbiter refuses releases its reservations on the others", () => {
  const { begin, claimer, ended, reply } = setUp();
  const holder = makePid(c, 1);
  begin();
  reply(a, "granted");
  expect(reply(b, "refused", { holder })).toEqual(["claimReleased a", "claimReleased b"]);
  expect([ended.mock.calls, claimer.size]).toEqual([[[{ sinceMs: 0 }, { kind: "refused", holder }]], 0]);
});

test("cancelling a name request twice releases each of its local and remote reservations only once", () => {
  const { arbiter, begin, claimer, ended, reply, sent } = setUp([self, a, b]);
  const open = begin();
  reply(self, "granted");
  for (const nowMs of [7, 8]) claimer.withdraw(open, nowMs);
  expect([sent(), arbiter.release.mock.calls]).toEqual([["claimReleased a"], [[self, 1, "x", 7]]]);
  expect([claimer.isOpen(1), ended.mock.calls]).toEqual([false, []]);
});

test("a grant from a fully joined arbiter completes the name request", () => {
  const { active, begin, claimer, ended, reply } = setUp();
  active.add(a);
  begin();
  expect([reply(a, "granted"), claimer.size]).toEqual([[], 0]);
  expect(ended.mock.calls).toMatchObject([[{}, { kind: "granted", claim: 1 }]]);
});

test("a name request accepts replies only from the arbiter that it is asking", () => {
  const { begin, ended, reply } = setUp([a, b]);
  begin();
  expect([reply(b, "refused"), reply(b, "granted"), reply(c, "granted")]).toEqual([
    [],
    ["claimReleased b"],
    ["claimReleased c"],
  ]);
  expect(ended).not.toHaveBeenCalled();
});

test("a name request starts afresh when an arbiter that has granted it goes down", () => {
  const { active, begin, claimer, ended, reply, sent } = setUp();
  begin();
  reply(a, "granted", { current: [{ owner: c, id: 1, how: "takenOver" }] });
  claimer.peerDown(a, 0);
  expect(sent()).toEqual(["claimReleased a", "claimReleased b", "claim a"]);
  expect([reply(a, "granted"), claimer.size]).toEqual([["claimReleased a"], 1]);
  active.add(a);
  reply(a, "granted", { claim: 2 });
  expect(ended.mock.calls).toEqual([[{ sinceMs: 0 }, { kind: "granted", claim: 2, current: [] }]]);
});

test.each([
  [0, [300, 900, 1_500, 2_100, 2_700]],
  [400, [800, 1_600, 2_400]],
])(
  "a name request's backoff is capped so that several retries fit in its timeout (round trip %d ms)",
  (roundTripMs, expected) => {
    const { begin, context, tick } = setUp();
    Object.assign(context.node, { roundTripMs: () => roundTripMs });
    begin();
    const times = Array.from({ length: TIMEOUT_MS / 100 }, (_, index) => 100 * index);
    expect(times.filter((nowMs) => tick(nowMs).length > 0)).toEqual(expected);
  },
);

test("each arbiter of a name request gets a fresh backoff and a full timeout", () => {
  const { begin, reply, tick } = setUp();
  begin();
  tick(300);
  reply(a, "granted", {}, 1_000);
  expect([1_299, 1_300, 999 + TIMEOUT_MS].map(tick)).toEqual([[], ["claim b"], ["claim b"]]);
  expect(tick(1_000 + TIMEOUT_MS)).toEqual(["claimReleased a", "claimReleased b", "claim a"]);
});

test("a name request that a node sends to itself is never resent and never times out", () => {
  const { arbiter, begin, claimer, tick } = setUp([self]);
  begin();
  expect([tick(2 * TIMEOUT_MS), claimer.isOpen(1)]).toEqual([[], true]);
  expect(arbiter.handleClaim).toHaveBeenCalledOnce();
});

test.each([
  ["an ordinary name request tells", false],
  ["a name takeover request does not tell", true],
])("%s the arbiter which other nodes are known to hold the name", (_claim, takeover) => {
  const { arbiter, begin, context, reply } = setUp([a, self]);
  context.recorded.apply(self, 1, put("x"));
  context.recorded.apply(c, 4, put("x"));
  const seen = takeover ? [] : [{ owner: c, id: 4 }];
  begin(takeover);
  expect(context.sent).toMatchObject([[a, { kind: "claim", takeover, seen }]]);
  reply(a, "granted");
  expect(arbiter.handleClaim.mock.calls).toMatchObject([[{ from: self, takeover, seen }, 0]]);
});

test("when a name's holder has been unresponsive for too long, registering fails but a takeover goes ahead", () => {
  const { begin, claimer, context, ended } = setUp();
  context.recorded.apply(c, 1, put("x", { serial: 3 }));
  context.suspects.add(c);
  context.nowMs = TIMEOUT_MS;
  for (const takeover of [false, true]) begin(takeover, TIMEOUT_MS);
  expect(ended.mock.calls).toMatchObject([[{}, { kind: "refused", holder: makePid(c, 3) }]]);
  expect([claimer.size, context.sent]).toMatchObject([1, [[a, { takeover: true }]]]);
});

test.each([
  ["the latency to a known holder", true, TIMEOUT_MS],
  ["that peer's latency if the holder is unknown", false, 4 * TIMEOUT_MS],
])("how long a node trusts a peer's report of a name's holder depends on %s", (_label, isMet, waitMs) => {
  const { claimer, context } = setUp();
  Object.assign(context.log, { follows: () => isMet });
  Object.assign(context.node, { roundTripMs: (node: NodeId) => (node === a ? TIMEOUT_MS : 0) });
  claimer.noteUnknownHolder("x", { owner: c, id: 5 }, a, 10);
  expect([9, 10].map((ms) => claimer.hasUnknownHolder("x", waitMs + ms))).toEqual([true, false]);
});

test("a node remembers a limited number of names that are reportedly held on unknown nodes", () => {
  const { claimer } = setUp();
  const holder = { owner: c, id: 5 };
  for (let index = 0; index <= MAX_UNKNOWN_HOLDERS; index += 1)
    claimer.noteUnknownHolder(`${index}`, holder, a, 0);
  expect(["0", "1"].map((name) => claimer.hasUnknownHolder(name, 0))).toEqual([false, true]);
});
