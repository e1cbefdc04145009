import { expect, test } from "vitest";
import { NodeSetCheck } from "../../../../src/global/arbiter/node-set-check.ts";
import type { NodeId } from "../../../../src/kernel/ids.ts";
import { retainedBy } from "../../retained.ts";
import { nodeNamed } from "../entries.ts";

const [a, b, c, unmet] = [nodeNamed("a"), nodeNamed("b"), nodeNamed("c"), nodeNamed("unmet")];

/** Returns a check whose own digest is 0. `asked` has the peers asked since its last call, with "!" if a list was requested. */
function setUp() {
  const state = { digest: 0, roundTripMs: 0, known: new Set<NodeId>(), suspects: new Set<NodeId>() };
  const asks: string[] = [];
  const check = new NodeSetCheck({
    digest: () => state.digest,
    isKnown: (node) => state.known.has(node),
    isSuspect: (node) => state.suspects.has(node),
    longestRoundTripMs: () => state.roundTripMs,
    ask: (peer, wantsList) => asks.push(`${peer[0]}${wantsList ? "!" : ""}`),
  });
  const asked = () => asks.splice(0).join(" ");
  const tick = (nowMs: number) => {
    check.tick(nowMs);
    return asked();
  };
  return { asked, check, state, tick };
}

test("a joining node sends one immediate extra join request to a peer whose membership checksum differs", () => {
  const { asked, check, state } = setUp();
  check.report(a, 1, undefined, 0);
  check.report(b, 2, undefined, 0);
  state.digest = 2;
  check.askAgain();
  check.report(a, 3, undefined, 0);
  check.askAgain();
  expect([asked(), check.waitingFor()]).toEqual(["a", [a]]);
});

test("a joining node asks twice as many peers for their member lists with each retry", () => {
  const { check, tick } = setUp();
  const digests = { a: 1, b: 2, c: 3, d: 4, e: 4 };
  for (const [name, digest] of Object.entries(digests)) check.report(nodeNamed(name), digest, undefined, 100);
  expect([399, 400, 999, 1_000, 2_200].map(tick)).toEqual([
    "",
    "d e! a b c",
    "",
    "d! e a! b c",
    "d e! a! b! c!",
  ]);
});

test("a joining node does not fetch a node list that it already has, and skips suspected peers", () => {
  const { check, state, tick } = setUp();
  check.report(a, 1, [unmet], 0);
  check.report(b, 2, undefined, 0);
  check.report(c, 3, undefined, 0);
  state.suspects.add(b);
  state.roundTripMs = 500;
  expect([999, 1_000].map(tick)).toEqual(["", "a c!"]);
});

test("a joining node's retry delay for fetching member lists starts over with each new membership check", () => {
  const { asked, check, tick } = setUp();
  check.report(a, 1, undefined, 0);
  tick(300);
  check.forget(a);
  check.report(b, 1, undefined, 1_000);
  check.askAgain();
  expect([asked(), tick(1_299), tick(1_300)]).toEqual(["b", "", "b!"]);
  check.restart(1_400);
  check.askAgain();
  expect([asked(), tick(1_699), tick(1_700)]).toEqual(["b", "", "b!"]);
});

test("a joining node uses one fetched node list for all peers that report the same checksum", () => {
  const { check, state } = setUp();
  state.known.add(c);
  check.report(a, 1, undefined, 0);
  check.report(b, 1, [c], 0);
  expect([check.isPending(a), check.isPending(b)]).toEqual([false, false]);
});

test.each([
  ["keeps an outdated member list until its next retry", false, [unmet]],
  ["discards an outdated member list at its next retry", true, [c]],
])("a joining node %s", (_label, hasTicked, expected) => {
  const { check, tick } = setUp();
  check.report(a, 1, [unmet], 0);
  check.report(b, 2, undefined, 0);
  check.forget(a);
  if (hasTicked) tick(300);
  check.report(c, 1, undefined, 300);
  expect(check.waitingFor()).toEqual([b, ...expected]);
});

test("a joining node does not wait for the members that only a suspected peer knows", () => {
  const { check, state } = setUp();
  check.report(a, 1, [unmet], 0);
  state.suspects.add(a);
  expect(check.isComplete).toBe(true);
  state.suspects.clear();
  expect(check.isComplete).toBe(false);
});

test.each(["has met the missing node", "has that peer's membership checksum"])(
  "a joining node frees the member lists fetched from a peer once it %s",
  (how) => {
    const { check, state } = setUp();
    check.report(a, 1, [unmet], 0);
    check.report(a, 2, [unmet], 0);
    if (how === "has that peer's membership checksum") state.digest = 2;
    else state.known.add(unmet);
    expect([check.isComplete, retainedBy(check)]).toEqual([true, []]);
  },
);
