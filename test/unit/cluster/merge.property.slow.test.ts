import fc from "fast-check";
import { expect, test } from "vitest";
import { repeated } from "../marathon.ts";
import { ScopeCluster, type ScriptEvent } from "./scope-cluster.ts";

const RUNS = repeated(100);

const index = fc.nat({ max: 11 });
const node = fc.nat({ max: 2 });

const anyEvent: fc.Arbitrary<ScriptEvent> = fc.oneof(
  {
    weight: 14,
    arbitrary: fc.record({
      kind: fc.constant("deliver" as const),
      link: index,
      count: fc.integer({ min: 1, max: 6 }),
    }),
  },
  {
    weight: 6,
    arbitrary: fc.record({
      kind: fc.constantFrom("register" as const, "takeOver" as const, "transfer" as const),
      node,
      name: index,
      pid: index,
    }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("unregister" as const), node, name: index }) },
  {
    weight: 4,
    arbitrary: fc.record({
      kind: fc.constantFrom("join" as const, "join" as const, "leave" as const),
      node,
      group: index,
      pid: index,
    }),
  },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constantFrom("exit" as const, "beat" as const, "resolve" as const),
      node,
      pid: index,
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant("lose" as const),
      link: index,
      count: fc.integer({ min: 1, max: 3 }),
    }),
  },
  { weight: 2, arbitrary: fc.record({ kind: fc.constant("repeat" as const), link: index }) },
  {
    weight: 3,
    arbitrary: fc.record({
      kind: fc.constantFrom("giveUp" as const, "greet" as const, "greet" as const),
      node,
      other: index,
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({ kind: fc.constant("tick" as const), ms: fc.constantFrom(10, 310, 3_100) }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant("restart" as const), node }) },
);

/** Events without restarts or down declarations. Messages may still be lost or late. */
const eventWithoutFailure = anyEvent.filter(({ kind }) => !["giveUp", "restart"].includes(kind));

/** Creates enough groups for a three-message snapshot, then makes two nodes fetch that snapshot again. */
const MANY: readonly ScriptEvent[] = [
  { kind: "joinMany", node: 0, count: 2_500 },
  ...[1, 2].flatMap((other): ScriptEvent[] => [
    { kind: "giveUp", node: other, other: 0 },
    { kind: "greet", node: other, other: 0 },
  ]),
];
const snapshots = anyEvent.filter(({ kind }) =>
  ["deliver", "lose", "repeat", "tick", "join", "leave", "register", "giveUp", "greet"].includes(kind),
);

/**
 * Checks convergence. A script interleaves commands with log entries, snapshots, requests, heartbeats and handshakes.
 * Each link is FIFO, but messages can be lost or duplicated, nodes restart, and a node may declare another down
 * one-sidedly. After the script, all losses are repaired.
 */
const check = (script: fc.Arbitrary<ScriptEvent[]>, numRuns = RUNS) =>
  fc.assert(fc.property(script, expectAgreementAfter), { numRuns, seed: 1 });

for (const [what, arbitrary] of [
  ["with lost and duplicated messages", eventWithoutFailure],
  ["with lost and duplicated messages, restarts and partitions", anyEvent],
] as const) {
  const script = fc.array(arbitrary, { maxLength: 150, size: "max" });

  test(`all nodes converge to the correct names and groups in any message order (${what})`, () =>
    check(script));
}

test("all nodes converge to the correct names and groups in any message order (with multi-part snapshots)", () => {
  const large = fc.array(snapshots, { maxLength: 80, size: "max" }).map((rest) => [...MANY, ...rest]);
  check(large, Math.ceil(RUNS / 20));
});

/** Shrunk counterexamples that this property test found in the past. */
const PAST_COUNTEREXAMPLES: [string, readonly ScriptEvent[]][] = [
  [
    "the cancellation of an approved name registration is lost",
    [
      { kind: "join", node: 2, group: 0, pid: 0 },
      { kind: "register", node: 2, name: 0, pid: 10 },
      { kind: "tick", ms: 310 },
      { kind: "tick", ms: 3_100 },
      { kind: "deliver", link: 11, count: 1 },
      { kind: "deliver", link: 5, count: 2 },
      { kind: "lose", link: 11, count: 1 },
      { kind: "lose", link: 3, count: 2 },
    ],
  ],
  [
    "a name is registered again while its clash is being resolved",
    [
      { kind: "register", node: 2, name: 0, pid: 4 },
      { kind: "restart", node: 0 },
      { kind: "beat", node: 0, pid: 0 },
      { kind: "join", node: 2, group: 0, pid: 0 },
      { kind: "register", node: 1, name: 4, pid: 4 },
      { kind: "deliver", link: 3, count: 1 },
      { kind: "register", node: 1, name: 11, pid: 10 },
      { kind: "takeOver", node: 1, name: 0, pid: 4 },
      { kind: "deliver", link: 6, count: 1 },
      { kind: "join", node: 0, group: 0, pid: 0 },
      { kind: "exit", node: 0, pid: 0 },
      { kind: "register", node: 0, name: 0, pid: 0 },
      { kind: "register", node: 1, name: 0, pid: 8 },
    ],
  ],
];

test.each(PAST_COUNTEREXAMPLES)("all nodes converge when %s", (_what, events) =>
  expectAgreementAfter(events),
);

function expectAgreementAfter(events: readonly ScriptEvent[]): void {
  const cluster = new ScopeCluster();
  for (const each of events) cluster.applyEvent(each);
  cluster.repairAndSettle();
  expectAgreement(cluster);
}

function expectAgreement(cluster: ScopeCluster): void {
  const [first, ...others] = cluster.nodes.map((each) => cluster.tablesOf(each));
  for (const tables of others) expect(tables).toEqual(first);
  expect(first?.groups).toEqual(cluster.trueGroups());
  expect(cluster.openWork()).toEqual([]);
  for (const { scope } of cluster.nodes) {
    // A digest mismatch would repair a wrong table and hide the bug, so no order of events may cause one.
    expect(scope.counts["digestMismatches"]).toBe(0);
    const { table } = scope.names;
    for (const { name, pid } of table.list()) {
      expect(cluster.isAlive(pid)).toBe(true);
      expect(table.visible(name).length).toBe(1);
    }
  }
}
