import { expect, test } from "vitest";
import { NodeSetCheck } from "../../../src/global/node-set-check.ts";
import { makeIncarnation, makeNodeId, type NodeId } from "../../../src/kernel/ids.ts";

const nodeNamed = (name: string): NodeId => makeNodeId(name, makeIncarnation(1, [0, 1]));
const peer = nodeNamed("peer");

/** Returns a check after the peer has reported these sets of unmet nodes. Undefined stands for a digest without a list. */
function afterReports(...lists: (readonly string[] | undefined)[]): NodeSetCheck {
  const check = new NodeSetCheck({
    digest: () => 0,
    isKnown: () => false,
    isSuspect: () => false,
    longestRoundTripMs: () => 0,
    ask() {},
  });
  for (const [index, list] of lists.entries()) check.report(peer, index + 1, list?.map(nodeNamed), 0);
  return check;
}

test("a join does not wait for nodes that come and go", () => {
  expect(afterReports(["first"], undefined, ["second"]).isComplete).toBe(true);
});

test("a join waits for a node that is in all lists of a peer, and names it", () => {
  const check = afterReports(["first", "unreachable"], ["second", "unreachable"], undefined);
  expect([check.isComplete, check.waitingFor()]).toEqual([false, [nodeNamed("unreachable")]]);
});
