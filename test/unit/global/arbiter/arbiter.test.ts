import { beforeEach, describe, expect, test } from "vitest";
import { Arbiter, type Claim } from "../../../../src/global/arbiter/arbiter.ts";
import type { NameMessage } from "../../../../src/global/messages.ts";
import { makePid, type NodeId } from "../../../../src/kernel/ids.ts";
import { drop, nodeNamed, put, type RecordedTable } from "../entries.ts";
import { FakeNameContext, OPEN_CLAIMS } from "../fake-name-context.ts";

const [self, a, b] = [nodeNamed("s"), nodeNamed("a"), nodeNamed("b")];

describe("name registry", () => {
  let context: FakeNameContext;
  let recorded: RecordedTable;
  let sent: [NodeId, NameMessage][];
  let arbiter: Arbiter;

  beforeEach(() => {
    context = new FakeNameContext(self);
    ({ recorded, sent } = context);
    arbiter = new Arbiter(context, OPEN_CLAIMS);
  });

  const claim = (from: NodeId, number: number, more: Partial<Claim> = {}): Claim => ({
    from,
    claim: number,
    name: "x",
    takeover: false,
    expect: undefined,
    seen: [],
    ...more,
  });

  function answersTo(node: NodeId): string[] {
    return context.sentTo(node).map(({ kind }) => kind);
  }

  test("a name's arbiter grants a free name to the first requester and queues the second", () => {
    arbiter.handleClaim(claim(a, 1), 0);
    arbiter.handleClaim(claim(b, 1), 0);
    expect(answersTo(a)).toEqual(["granted"]);
    expect(answersTo(b)).toEqual(["queued"]);
  });

  test("an arbiter that grants a name tells the requester which earlier registrations ended", () => {
    recorded.apply(a, 1, put("x"));
    recorded.apply(a, 2, drop("x"));
    recorded.apply(b, 4, put("x"));
    recorded.apply(b, 5, drop("x"));
    arbiter.handleClaim(claim(b, 1), 0);
    const granted = sent.map(([, message]) => (message.kind === "granted" ? message.current : undefined));
    expect(granted).toEqual([[{ owner: a, id: 1, how: "ended" }]]);
  });

  // 1. b saw a as the holder, but a went down before this node met it.
  // 2. b cancels its claim, and the cancellation is lost.
  test("a name's arbiter drops a queued request once the requesting node stops retrying", () => {
    const seen = [{ owner: a, id: 5 }];
    for (const atMs of [0, 300, 600]) arbiter.handleClaim(claim(b, 1, { seen }), atMs);
    arbiter.tick(600 + context.limits.arbiterTimeoutMs - 1);
    expect(arbiter.size).toBe(1);
    arbiter.tick(600 + context.limits.arbiterTimeoutMs);
    expect(arbiter.size).toBe(0);
  });

  test("a name's arbiter repeats its approval when it receives a duplicate request", () => {
    arbiter.handleClaim(claim(a, 1), 0);
    arbiter.handleClaim(claim(a, 1), 300);
    expect(answersTo(a)).toEqual(["granted", "granted"]);
  });

  test("a name's arbiter refuses the queued requests once the name is registered", () => {
    arbiter.handleClaim(claim(a, 1), 0);
    arbiter.handleClaim(claim(b, 1), 0);
    recorded.apply(a, 1, put("x", { claim: 1 }));
    arbiter.registrationApplied(a, "x", 1);
    recorded.apply(a, 2, drop("x"));
    arbiter.nameTouched("x", 1);
    expect(answersTo(b)).toEqual(["queued", "refused"]);
    expect(arbiter.size).toBe(0);
  });

  test("a name's arbiter never revokes a reservation because of a timeout", () => {
    arbiter.handleClaim(claim(a, 1), 0);
    arbiter.handleClaim(claim(b, 1), 0);
    for (let nowMs = 0; nowMs < 60_000; nowMs += 100) arbiter.tick(nowMs);
    expect(answersTo(b)).toEqual(["queued"]);
    expect(answersTo(a).filter((kind) => kind === "confirm").length).toBeGreaterThan(0);
  });

  test("a name's arbiter grants the name to the next requester when the first cancels or goes down", () => {
    arbiter.handleClaim(claim(a, 1), 0);
    arbiter.handleClaim(claim(b, 1), 0);
    arbiter.handleClaim(claim(self, 1), 0);
    arbiter.release(a, 1, "x", 1);
    expect(answersTo(b)).toEqual(["queued", "granted"]);
    arbiter.peerDown(b, 2);
    expect(answersTo(self)).toEqual(["queued", "granted"]);
  });

  test("a queued name request is granted once the earlier requester no longer wants the name", () => {
    arbiter.handleClaim(claim(a, 1), 0);
    arbiter.handleClaim(claim(b, 1), 0);
    arbiter.tick(1_000);
    expect(sent.at(-1)).toEqual([a, { kind: "confirm", scope: "default", name: "x", id: 0, claim: 1 }]);
    const confirmed = {
      kind: "confirmed",
      scope: "default",
      name: "x",
      id: 0,
      claim: 1,
      stands: false,
      position: 5,
    } as const;
    arbiter.confirmed(a, confirmed, 1_001);
    expect(answersTo(b)).toEqual(["queued"]);
    recorded.positions.set(a, 5);
    arbiter.logAdvanced(a, 5, 1_002);
    expect(answersTo(b)).toEqual(["queued", "granted"]);
  });

  test("an arbiter checks with the holder's node before it refuses a name as taken", () => {
    recorded.apply(a, 1, put("x"));
    arbiter.handleClaim(claim(b, 1), 0);
    expect(sent[0]).toEqual([a, { kind: "confirm", scope: "default", name: "x", id: 1, claim: 0 }]);
    arbiter.confirmed(
      a,
      { kind: "confirmed", scope: "default", name: "x", id: 1, claim: 0, stands: false, position: 2 },
      1,
    );
    recorded.apply(a, 2, drop("x"));
    arbiter.logAdvanced(a, 2, 2);
    expect(answersTo(b)).toEqual(["queued", "granted"]);
  });

  test("a name request is refused once the current holder's node confirms the registration", () => {
    recorded.apply(a, 1, put("x", { serial: 4 }));
    arbiter.handleClaim(claim(b, 1), 0);
    arbiter.confirmed(
      a,
      { kind: "confirmed", scope: "default", name: "x", id: 1, claim: 0, stands: true, position: 1 },
      1,
    );
    expect(sent.at(-1)).toEqual([b, { kind: "refused", scope: "default", claim: 1, holder: makePid(a, 4) }]);
  });

  test("a name's arbiter refuses a request after a timeout if the holder's node hangs", () => {
    recorded.apply(a, 1, put("x"));
    arbiter.handleClaim(claim(b, 1), 0);
    for (let nowMs = 0; nowMs <= 3_000; nowMs += 100) arbiter.tick(nowMs);
    expect(answersTo(b)).toEqual(["queued", "refused"]);
  });

  test("a name's arbiter allows a transfer only if the name still has the expected holder", () => {
    recorded.apply(a, 1, put("x"));
    arbiter.handleClaim(claim(b, 1, { takeover: true, expect: { owner: a, id: 9 } }), 0);
    recorded.apply(a, 9, put("y"));
    arbiter.logAdvanced(a, 9, 1);
    arbiter.handleClaim(claim(b, 2, { takeover: true, expect: { owner: a, id: 1 } }), 2);
    expect(sent.map(([, message]) => message.kind)).toEqual(["queued", "refused", "granted"]);
    expect(sent.at(-1)?.[1]).toMatchObject({ current: [{ owner: a, id: 1 }] });
  });
});
