import { expect, test, vi } from "vitest";
import { Arbiter, type Claim } from "../../../../src/global/arbiter/arbiter.ts";
import { MIN_QUEUED_MS } from "../../../../src/global/limits.ts";
import { makePid, type NodeId } from "../../../../src/kernel/ids.ts";
import { MIN_RETRY_MS } from "../../../../src/kernel/time/retry-delay.ts";
import { retainedBy } from "../../retained.ts";
import { drop, nodeNamed, put } from "../entries.ts";
import { FakeNameContext } from "../fake-name-context.ts";

const [self, a, b, c] = [nodeNamed("s"), nodeNamed("a"), nodeNamed("b"), nodeNamed("c")];
const TIMEOUT_MS = new FakeNameContext().limits.arbiterTimeoutMs;
/** A claim by a node that sees a registration which the arbiter has not applied. */
const AHEAD = { seen: [{ owner: a, id: 5 }] };

/** Each action returns the messages that it caused, as "kind receiver". */
function setUp() {
  const context = new FakeNameContext(self);
  const claimer = { isOpen: vi.fn(() => true), hasUnknownHolder: vi.fn(() => false) };
  const arbiter = new Arbiter(context, claimer);
  const sent = () => context.sent.splice(0).map(([to, { kind }]) => `${kind} ${to[0]}`);
  const claim = (from: NodeId, more: Partial<Claim> = {}, nowMs = 0) => {
    const plain = { from, claim: 1, name: "x", takeover: false, expect: undefined, seen: [] };
    arbiter.handleClaim({ ...plain, ...more }, nowMs);
    return sent();
  };
  const confirm = (from: NodeId, more = {}, nowMs = 0) => {
    const plain = { scope: "default", name: "x", id: 1, claim: 0, stands: true, position: 1 };
    arbiter.confirmed(from, { kind: "confirmed", ...plain, ...more }, nowMs);
    return sent();
  };
  const advance = (owner: NodeId, position: number) => {
    context.recorded.positions.set(owner, position);
    arbiter.logAdvanced(owner, position, 0);
    return sent();
  };
  const tick = (nowMs: number) => {
    arbiter.tick(nowMs);
    return sent();
  };
  return { advance, arbiter, claim, claimer, confirm, context, recorded: context.recorded, sent, tick };
}

test.each([
  ["another node", c, { id: 1 }],
  ["another registration", a, { id: 2 }],
  ["another request", a, { claim: 2 }],
  ["another name", a, { name: "y" }],
])("an arbiter that asks whether a name is still held ignores a reply about %s", (_label, from, fields) => {
  const { claim, confirm, recorded } = setUp();
  recorded.apply(a, 1, put("x"));
  claim(b);
  expect([confirm(from, fields), confirm(a), confirm(a)]).toEqual([[], ["refused b"], []]);
});

test("a name's arbiter checks the holder with one message for all queued requests, and resends it with backoff", () => {
  const { claim, recorded, tick } = setUp();
  recorded.apply(a, 1, put("x"));
  expect([claim(b), claim(c)]).toEqual([["confirm a", "queued b"], ["queued c"]]);
  const times = [MIN_RETRY_MS - 1, MIN_RETRY_MS, 3 * MIN_RETRY_MS - 1, 3 * MIN_RETRY_MS];
  expect(times.map(tick)).toEqual([[], ["confirm a"], [], ["confirm a"]]);
});

test("a name's arbiter checks the holder again if the holder's node registers the name anew", () => {
  const { arbiter, claim, context, recorded } = setUp();
  recorded.apply(a, 1, put("x"));
  claim(b);
  recorded.apply(a, 2, put("x", { serial: 2 }));
  arbiter.nameTouched("x", 0);
  expect(context.sent).toMatchObject([[a, { kind: "confirm", id: 2 }]]);
});

test("a name's arbiter refuses a request at once if its own node holds the name", () => {
  const { arbiter, claim, recorded } = setUp();
  recorded.apply(self, 1, put("x"));
  expect([claim(b), arbiter.size]).toEqual([["refused b"], 0]);
});

test.each(["confirms the holder", "hangs"])(
  "of the requests queued for a held name, only a takeover succeeds when the holder's node %s",
  (how) => {
    const { claim, confirm, recorded, tick } = setUp();
    recorded.apply(a, 1, put("x"));
    claim(b);
    claim(c, { takeover: true });
    claim(self);
    expect(tick(TIMEOUT_MS - 1)).toEqual(["confirm a"]);
    expect(how === "hangs" ? tick(TIMEOUT_MS) : confirm(a)).toEqual(["refused b", "refused s", "granted c"]);
  },
);

test.each([
  ["the name's holder", {}],
  ["replication", AHEAD],
])(
  "a name's arbiter stops sending 'still queued' replies once it has waited too long for %s",
  (_label, fields) => {
    const { claim, recorded } = setUp();
    if (fields !== AHEAD) recorded.apply(a, 1, put("x"));
    claim(b, fields, 100);
    const times = [100 + MIN_QUEUED_MS - 1, 100 + MIN_QUEUED_MS];
    expect(times.map((nowMs) => claim(b, fields, nowMs))).toEqual([["queued b"], []]);
  },
);

test("a name request waits until the arbiter has replicated the registration that the requester has seen", () => {
  const { advance, claim } = setUp();
  expect([claim(b, AHEAD), advance(c, 5), advance(a, 4)]).toEqual([["queued b"], [], []]);
  expect(advance(a, 5)).toEqual(["granted b"]);
});

test("a resent name request replaces its queued copy", () => {
  const { arbiter, claim } = setUp();
  expect([claim(b, AHEAD), claim(b)]).toEqual([["queued b"], ["granted b"]]);
  expect(arbiter.hasWaitingClaims("x")).toBe(false);
});

test("a request for a free name does not overtake an earlier queued request", () => {
  const { advance, claim } = setUp();
  claim(b, AHEAD);
  expect([claim(c), advance(a, 5)]).toEqual([["queued c"], ["granted b"]]);
});

test.each([
  ["grants a name whose last known holder is on a down node", false, "granted b"],
  ["delays granting the name if a peer has just seen it held on a supposedly down node", true, "queued b"],
])("a name's arbiter %s", (_label, isBack, reply) => {
  const { claim, claimer, context } = setUp();
  context.gone.add(a);
  claimer.hasUnknownHolder.mockReturnValue(isBack);
  expect(claim(b, AHEAD)).toEqual([reply]);
});

test("a reserved name is freed only by a cancellation of the request that reserved it", () => {
  const { arbiter, claim, sent } = setUp();
  claim(a);
  claim(b);
  claim(b, { claim: 2 });
  claim(c);
  arbiter.release(a, 2, "x", 0);
  arbiter.release(b, 1, "x", 0);
  arbiter.registrationApplied(a, "x", 2);
  arbiter.registrationApplied(b, "x", 1);
  expect(sent()).toEqual([]);
  arbiter.release(a, 1, "x", 0);
  expect(sent()).toEqual(["granted b"]);
  arbiter.release(b, 2, "x", 0);
  expect(sent()).toEqual(["granted c"]);
});

test("a name's arbiter drops the queued requests of a node that goes down", () => {
  const { arbiter, claim, sent } = setUp();
  for (const node of [a, b, c]) claim(node);
  arbiter.peerDown(b, 0);
  expect(sent()).toEqual([]);
  arbiter.release(a, 1, "x", 0);
  expect(sent()).toEqual(["granted c"]);
});

test("a name's arbiter checks the holder again after the holder's node has reconnected", () => {
  for (const isAwaitingLog of [false, true]) {
    const { arbiter, claim, confirm, recorded, sent } = setUp();
    recorded.apply(a, 1, put("x"));
    claim(b);
    if (isAwaitingLog) confirm(a, { stands: false, position: 2 });
    arbiter.peerDown(c, 0);
    expect(sent()).toEqual([]);
    arbiter.peerDown(a, 0);
    expect(sent()).toEqual(["confirm a"]);
  }
});

test("an arbiter periodically asks the node that reserved a name whether it still wants the name", () => {
  const { claim, confirm, tick } = setUp();
  claim(a, {}, 100);
  const checksAfter = (startMs: number) =>
    [-1, 0, MIN_RETRY_MS - 1, MIN_RETRY_MS].map((ms) => tick(startMs + TIMEOUT_MS + ms));
  expect(checksAfter(100)).toEqual([[], [], [], ["confirm a"]]);
  confirm(a, { id: 0, claim: 1 }, 10_000);
  expect(checksAfter(10_000)).toEqual([[], [], [], ["confirm a"]]);
});

test("a reserved name goes to the next requester as soon as the first is known to have given up", () => {
  const { claim, confirm, recorded } = setUp();
  claim(a);
  claim(b);
  recorded.positions.set(a, 4);
  expect(confirm(a, { id: 0, claim: 1, stands: false, position: 4 })).toEqual(["granted b"]);
});

test.each([
  ["a name reservation", {}],
  ["a queued name request", AHEAD],
])("an arbiter drops %s made by its own node once that node stops asking", (_label, fields) => {
  const { arbiter, claim, claimer, tick } = setUp();
  claim(self, fields);
  expect([tick(TIMEOUT_MS), arbiter.size]).toEqual([[], 1]);
  claimer.isOpen.mockReturnValue(false);
  expect([tick(TIMEOUT_MS), arbiter.size]).toEqual([[], 0]);
  expect(retainedBy(arbiter, ["FakeNameContext", "Arbiter.#claimer"])).toEqual([]);
});

test("an arbiter keeps a distant node's queued name request for four round trips", () => {
  const { arbiter, claim, context, tick } = setUp();
  Object.assign(context.node, { roundTripMs: () => TIMEOUT_MS });
  claim(b, AHEAD);
  tick(4 * TIMEOUT_MS - 1);
  expect(arbiter.size).toBe(1);
  tick(4 * TIMEOUT_MS);
  expect(arbiter.size).toBe(0);
});

test("an arbiter that grants a name takeover tells the requester about the name's current and earlier holders", () => {
  const { arbiter, context, recorded } = setUp();
  const replaced = { owner: self, id: 3, how: "clashExit" } as const;
  recorded.apply(c, 1, put("x"));
  recorded.apply(c, 2, drop("x"));
  recorded.apply(a, 7, put("x", { supersedes: [replaced] }));
  const takeover = { from: b, claim: 4, name: "x", takeover: true, expect: undefined, seen: [] };
  arbiter.handleClaim(takeover, 0);
  const current = [{ owner: a, id: 7, how: "takenOver" }, replaced, { owner: c, id: 1, how: "ended" }];
  expect(context.sent).toEqual([[b, { kind: "granted", scope: "default", claim: 4, name: "x", current }]]);
  context.sent.length = 0;
  arbiter.handleClaim({ ...takeover, from: c, expect: { owner: a, id: 6 } }, 0);
  arbiter.release(b, 4, "x", 0);
  expect(context.sent.at(-1)).toMatchObject([c, { kind: "refused", holder: makePid(a, 1) }]);
});
