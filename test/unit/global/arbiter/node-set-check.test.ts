import { expect, test } from "vitest";
import { NodeSetCheck } from "../../../../src/global/arbiter/node-set-check.ts";
import { makeIncarnation, makeNodeId, type NodeId } from "../../../../src/kernel/ids.ts";

const nodeNamed = (name: string): NodeId => makeNodeId(name, makeIncarnation(1, [0, 1]));
const peer = nodeNamed("peer");

/** Returns a check that has received these lists of unmet nodes from a peer. Undefined means a digest without a list. */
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

test("a joining node does not wait for nodes that appear only briefly in a peer's member list", () => {
  expect(afterReports(["first"], undefined, ["second"]).isComplete).toBe(true);
});

test("a joining node reports which node it is still waiting for", () => {
  const check = afterReports(["first", "unreachable"], ["second", "unreachable"], undefined);
  expect([check.isComplete, check.waitingFor()]).toEqual([false, [nodeNamed("unreachable")]]);
});
