import { partsOf } from "../../../src/api/running-node.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import type { ScopeNames } from "../../../src/node/scopes/scope-names.ts";
import type { Scope } from "../../../src/node/types.ts";
import { findFirstMapDifference } from "../checking/map-difference.ts";
import { listUnfinishedWork } from "../checking/unfinished-work.ts";
import { PUBSUB_TOPICS } from "./plans/generate.ts";
import type { SimulationRecorder } from "./simulation-recorder.ts";
import type { TestApp } from "./test-app.ts";
import type { TestAppRunner } from "./test-app-runner.ts";
import { toGroupEntry, toPresenceEntries } from "./watches/watch-event-replayer.ts";

/** Node counters, each with the coverage point that a nonzero value proves. */
const COVERAGE_POINT_BY_METRIC = [
  ["tables.refused", "an arbiter refuses"],
  ["tables.pins", "a winner is pinned"],
  ["tables.snapshots", "a snapshot was taken"],
  ["tables.gaps", "repaired: tables.gaps"],
  ["tables.repairs", "repaired: tables.repairs"],
  ["monitors.repairs", "repaired: monitors.repairs"],
  ["membership.rejoins", "a node rejoins"],
  ["membership.refutations", "a suspicion was refuted"],
] as const;

/** Checks that once the cluster is quiescent, all nodes agree, their state is correct, and no work is pending. */
export function checkClusterConverged(record: SimulationRecorder, programs: TestAppRunner): void {
  const { present } = record.cluster;
  for (const { name, state } of present) {
    if (state !== "running") record.reportViolation("every node joins", `${name} is ${state}`);
  }
  const all = programs.runningApps;
  for (const program of all) {
    checkMembership(record, program, all);
    program.stateFromWatchEvents.checkMatchesNodeState(program);
    checkNodeHasNoPendingWork(record, program);
  }
  const [first, ...others] = all;
  if (first === undefined) return;
  const [names, groups] = [snapshotRegisteredNames(first), snapshotGroups(first)];
  for (const other of others) {
    checkSnapshotsEqual(
      record,
      "all nodes agree on the names",
      first,
      names,
      other,
      snapshotRegisteredNames(other),
    );
    checkSnapshotsEqual(record, "all nodes agree on the groups", first, groups, other, snapshotGroups(other));
  }
  for (const other of others) {
    const [here, there] = [snapshotPresences(first), snapshotPresences(other)];
    checkSnapshotsEqual(record, "all nodes list the same presences", first, here, other, there);
  }
  for (const { name, pid } of first.node.names.list()) {
    if (!programs.isProcessRunning(pid))
      record.reportViolation("no dead process holds a name", `${name} by ${pid}`);
  }
  checkGroupMemberLists(record, programs, groups);
  programs.conflictResolverChecker.checkAtEndOfRun(first.node.names);
  checkNamespaceConverged(record, programs);
}

/** Checks that all nodes that opened the second scope agree on it, and that no dead process holds a name there. */
function checkNamespaceConverged(record: SimulationRecorder, programs: TestAppRunner): void {
  const open = programs.runningApps.flatMap((program) =>
    program.secondNamespace === undefined ? [] : [{ program, scope: program.secondNamespace }],
  );
  const [first, ...others] = open;
  if (first === undefined) return;
  const expected = snapshotNamesAndGroups(first.scope);
  for (const { program, scope } of others)
    checkSnapshotsEqual(
      record,
      "all nodes that opened a scope agree on it",
      first.program,
      expected,
      program,
      snapshotNamesAndGroups(scope),
    );
  for (const { name, pid } of first.scope.names.list())
    if (!programs.isProcessRunning(pid))
      record.reportViolation("no dead process holds a name", `${name} by ${pid}, in a scope`);
  if (expected.size > 0 && others.length > 0) record.recordCoverage("a scope is shared");
}

/** Checks that no node, timer or subscription remains after all nodes have been stopped. */
export function checkNoLeaksAfterStop(record: SimulationRecorder): void {
  const { clock, network, present } = record.cluster;
  if (present.length > 0)
    record.reportViolation(
      "every node stops",
      present.map(({ name, state }) => `${name} is ${state}`).join(),
    );
  if (clock.pending > 0)
    record.reportViolation("a stopped node leaks no timer", `${clock.pending} timers are set`);
  if (network.subscriptions > 0)
    record.reportViolation("a stopped node leaks no subscription", `${network.subscriptions} are left`);
}

function checkMembership(record: SimulationRecorder, { node }: TestApp, all: readonly TestApp[]): void {
  const ids = all
    .map((other) => other.node.id)
    .sort()
    .join();
  const seen = node
    .nodes()
    .map(({ id, state }) => (state === "up" ? id : `${id} (${state})`))
    .sort()
    .join();
  if (seen !== ids) record.reportViolation("all nodes find each other", `${node.id} sees ${seen}, of ${ids}`);
}

function checkNodeHasNoPendingWork(record: SimulationRecorder, { node, secondNamespace }: TestApp): void {
  const stats = node.stats();
  const nameWatchersOf = (scope: Pick<Scope, "names"> | undefined) =>
    scope === undefined ? 0 : (scope.names as ScopeNames).streams.internalWatchers;
  const pendingCounts = {
    bugs: stats.bugs,
    pendingCalls: stats.pendingCalls,
    pendingRequests: stats.pendingRequests,
    mailboxes: stats.mailboxes,
    keptFrames: Number(partsOf(node).core.outbox.flow.repair.receipts.hasUnacknowledged),
    awaitingNames: stats.awaitingNames,
    nameWatchers: nameWatchersOf(node) + nameWatchersOf(secondNamespace),
    malformed: stats.messages.malformed + stats.frames.dropped.malformed,
  };
  const left = Object.entries(pendingCounts).flatMap(([key, count]) =>
    count === 0 ? [] : [`${key} is ${count}`],
  );
  for (const what of [...left, ...listUnfinishedWork(stats.cluster)])
    record.reportViolation("no work is left unfinished", `${what} on ${node.id}`);
  for (const [counter, point] of COVERAGE_POINT_BY_METRIC)
    if ((stats.cluster[counter] ?? 0) > 0) record.recordCoverage(point);
  if (partsOf(node).core.outbox.flow.repair.resentFrames > 0) record.recordCoverage("a lost frame is resent");
  if (stats.frames.dropped.replayed > 0) record.recordCoverage("a duplicate frame was dropped");
  // This coverage point is too rare to require in 1,000 runs.
  if (stats.frames.dropped.stale > 0) record.recordCoverage("a frame of an earlier connection was dropped");
  if (stats.resolverErrors > 0) record.recordCoverage("a resolver failed");
  // This coverage point is too rare to require in 1,000 runs.
  if (stats.messages.tooEarly > 0) record.recordCoverage("a message came too early");
}

function checkSnapshotsEqual(
  record: SimulationRecorder,
  what: string,
  first: TestApp,
  expected: ReadonlyMap<string, string>,
  other: TestApp,
  found: ReadonlyMap<string, string>,
): void {
  const differing = findFirstMapDifference(expected, found);
  if (differing === undefined) return;
  const { key, leftValue, rightValue } = differing;
  record.reportViolation(what, `${key}: ${leftValue} on ${first.node.id}, ${rightValue} on ${other.node.id}`);
}

function checkGroupMemberLists(
  record: SimulationRecorder,
  programs: TestAppRunner,
  seen: ReadonlyMap<string, string>,
): void {
  const localEntries = new Map<string, string>();
  for (const { node } of programs.runningApps) {
    for (const group of node.groups.list()) {
      // The members of a pub/sub group represent each node's subscribers, and are not application processes.
      const isTopic = group.startsWith("pubsub:");
      for (const member of node.groups.localMembers(group)) {
        localEntries.set(...toGroupEntry(group, member));
        if (!isTopic && !programs.isProcessRunning(member.pid as Pid))
          record.reportViolation("no group contains a dead process", `${member.pid} in ${group}`);
      }
    }
  }
  const differing = findFirstMapDifference(seen, localEntries);
  if (differing === undefined) return;
  const { key, leftValue, rightValue } = differing;
  record.reportViolation(
    "groups are the union of each node's local members",
    `${key}: ${leftValue}, expected ${rightValue}`,
  );
}

function snapshotRegisteredNames({ node }: TestApp): ReadonlyMap<string, string> {
  return new Map(
    [...node.names.list()].map(({ name, pid, meta }) => [name, `${pid} ${JSON.stringify(meta)}`]),
  );
}

function snapshotNamesAndGroups({ names, groups }: Scope): ReadonlyMap<string, string> {
  return new Map([
    ...[...names.list()].map(({ name, pid }): [string, string] => [`name ${name}`, pid]),
    ...groups.list().flatMap((group) => groups.members(group).map((one) => toGroupEntry(group, one))),
  ]);
}

function snapshotPresences({ presence }: TestApp): ReadonlyMap<string, string> {
  return new Map(PUBSUB_TOPICS.flatMap((topic) => toPresenceEntries(topic, presence.list(topic))));
}

function snapshotGroups({ node }: TestApp): ReadonlyMap<string, string> {
  return new Map(
    node.groups.list().flatMap((group) => node.groups.members(group).map((one) => toGroupEntry(group, one))),
  );
}
