import { expect, test, vi } from "vitest";
import { Arbiter } from "../../../../src/global/arbiter/arbiter.ts";
import { Claimer } from "../../../../src/global/arbiter/claimer.ts";
import type { NodeId } from "../../../../src/kernel/ids.ts";
import { MIN_RETRY_MS } from "../../../../src/kernel/time/retry-delay.ts";
import { nodeNamed } from "../entries.ts";
import { FakeNameContext, OPEN_CLAIMS } from "../fake-name-context.ts";

const [a, b, c] = [nodeNamed("a"), nodeNamed("b"), nodeNamed("c")];
const NODES = [a, b, c];

/** Returns a claimer whose arbiters a, b and c are all still joining, so each of them must grant a claim. */
function setUp() {
  const context = new FakeNameContext();
  const arbitersOf = (_name: string, skipped: ReadonlySet<NodeId>) =>
    NODES.filter((node) => !skipped.has(node));
  const membership = { view: 1, peers: NODES, isActive: () => false, arbitersOf };
  const ended = vi.fn(() => false);
  const claimer = new Claimer(context, membership as never, new Arbiter(context, OPEN_CLAIMS), ended);
  const begin = (sinceMs = 0, takeover = false) =>
    claimer.begin({ sinceMs }, "x", takeover, undefined, sinceMs);
  const grant = (from: NodeId, id = 1) =>
    claimer.message(
      from,
      {
        kind: "granted",
        taker: undefined,
        scope: "default",
        claim: 1,
        name: "x",
        current: [{ owner: from, id, how: "ended" }],
      },
      0,
    );
  const sent = () => context.sent.splice(0).map(([to, { kind }]) => `${kind} ${to[0]}`);
  const tick = (nowMs: number) => {
    claimer.tick(nowMs);
    return sent();
  };
  return { context, begin, claimer, ended, grant, sent, tick, timeoutMs: context.limits.arbiterTimeoutMs };
}

test("an unrelated node's failure does not trigger an early resend of a name request", () => {
  const { begin, claimer, tick } = setUp();
  begin();
  claimer.peerDown(nodeNamed("other"), 0);
  expect([0, MIN_RETRY_MS - 1, MIN_RETRY_MS, MIN_RETRY_MS + 1].map(tick)).toEqual([
    ["claim a"],
    [],
    ["claim a"],
    [],
  ]);
});

test("a node registering a name counts duplicate approvals only once", () => {
  const { begin, ended, grant, sent } = setUp();
  begin();
  for (const node of [a, a, b]) grant(node);
  expect(sent()).toEqual(["claim a", "claim b", "claim c"]);
  grant(c);
  expect(ended.mock.calls).toMatchObject([
    [{}, { kind: "granted", current: NODES.map((owner) => ({ owner })) }],
  ]);
  expect(sent()).toEqual(["claimReleased a", "claimReleased b", "claimReleased c"]);
});

test("a node skips an unresponsive arbiter only temporarily", () => {
  const { context, begin, claimer, sent, tick, timeoutMs } = setUp();
  begin();
  context.suspects.add(b);
  expect(tick(timeoutMs)).toEqual(["claim a", "claimReleased a", "claim c"]);
  begin(timeoutMs - 1);
  begin(timeoutMs);
  expect(sent()).toEqual(["claim b", "claim a"]);
  claimer.peerDown(a, timeoutMs);
  expect(begin().skipped.size).toBe(0);
});

test("a node that hears that a name is taken waits for replication before it requests the name", () => {
  for (const isRead of [true, false]) {
    const { context, begin, claimer, tick, timeoutMs } = setUp();
    claimer.noteUnknownHolder("x", { owner: c, id: 5 }, a, 0);
    context.recorded.positions.set(c, 4);
    begin();
    expect(tick(timeoutMs - 1)).toEqual([]);
    expect(begin(timeoutMs - 1, true).arbiters).toEqual(NODES);
    if (isRead) context.recorded.positions.set(c, 5);
    expect(tick(isRead ? timeoutMs - 1 : timeoutMs)).toEqual(["claim a", "claim a"]);
  }
});
