import { makePid, type NodeId, type Pid } from "../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { GroupReader, NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { InvariantChecker } from "../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import type { SimulatedNode } from "../state-machine/node.ts";
import { NAMESPACE_BY_PROCESS_GROUP_NAME } from "../state-machine/operations.ts";

/** Above this size, a group stores its members in a different data structure. */
const LARGE_GROUP_SIZE = 8;

/** A partition causes many `down` events. Checking after each would cost more than all other invariants together. */
const NODE_DOWN_EVENTS_BETWEEN_CHECKS = 4;

/**
 * All read methods for names and groups agree with each other: lists, counts and per-process lookups. Checked after
 * each process exit, after some `down` events, and at the end.
 */
export class ReadApiConsistencyChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  #nodeDownEventCount = 0;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    let isDue = input.kind === "exited";
    for (const effect of effects) {
      if (effect.kind !== "nodeEvent" || effect.event.kind !== "down") continue;
      this.#nodeDownEventCount += 1;
      isDue ||= this.#nodeDownEventCount % NODE_DOWN_EVENTS_BETWEEN_CHECKS === 1;
      this.#checkDeadNodeCleanedUp(effect.event.node.id, node);
    }
    if (isDue) this.#checkQueriesAgree(node);
  }

  checkAtEndOfRun(): void {
    for (const node of this.#cluster.runningNodes) {
      let members = this.#checkQueriesAgree(node);
      const { metricCounters } = node;
      let groups = node.stateMachine.groups(DEFAULT_SCOPE)?.list().length ?? 0;
      for (const scope of NAMESPACE_BY_PROCESS_GROUP_NAME.values()) {
        const extra = node.stateMachine.groups(scope);
        for (const group of extra?.list() ?? []) {
          groups += 1;
          members += extra?.count(group) ?? 0;
        }
      }
      if (metricCounters["tables.groups"] !== groups)
        this.#reportMismatch(node, "the count of groups", metricCounters["tables.groups"], groups);
      if (metricCounters["tables.members"] !== members)
        this.#reportMismatch(node, "the count of members", metricCounters["tables.members"], members);
    }
  }

  /** Cross-checks the node's read methods, and returns the number of group memberships. */
  #checkQueriesAgree(node: SimulatedNode): number {
    this.#checkNameQueriesAgree(node);
    const reader = node.stateMachine.groups(DEFAULT_SCOPE);
    return reader === undefined ? 0 : this.#checkGroupQueriesAgree(node, reader);
  }

  #checkNameQueriesAgree(node: SimulatedNode): void {
    const reader = node.stateMachine.names(DEFAULT_SCOPE);
    if (reader === undefined) return;
    const perNode = new Map<NodeId, number>();
    const perProcess = new Map<Pid, string[]>();
    let total = 0;
    for (const { name, pid, node: owner } of reader.list()) {
      total += 1;
      perNode.set(owner, (perNode.get(owner) ?? 0) + 1);
      const names = perProcess.get(pid);
      if (names === undefined) perProcess.set(pid, [name]);
      else names.push(name);
    }
    if (reader.count() !== total) this.#reportMismatch(node, "names.count()", reader.count(), total);
    for (const [owner, count] of perNode) {
      const counted = reader.count(owner);
      if (counted !== count) this.#reportMismatch(node, `names.count(${owner})`, counted, count);
    }
    for (const [pid, names] of perProcess) {
      const found = reader.namesOf(pid);
      if (found.length !== names.length || !names.every((name) => found.includes(name)))
        this.#reportMismatch(node, `namesOf(${pid})`, found, names);
    }
  }

  #checkGroupQueriesAgree(node: SimulatedNode, reader: GroupReader): number {
    const perProcess = new Map<Pid, number>();
    let total = 0;
    for (const group of reader.list()) {
      const perNode = new Map<NodeId, number>();
      const members = reader.members(group);
      total += members.length;
      for (const { pid, node: owner, joins } of members) {
        perNode.set(owner, (perNode.get(owner) ?? 0) + 1);
        perProcess.set(pid, (perProcess.get(pid) ?? 0) + 1);
        if (joins < 1) this.#reportMismatch(node, `joins of ${pid} in ${group}`, joins, "1 or more");
        if (!reader.has(group, pid)) this.#reportMismatch(node, `has(${group}, ${pid})`, false, true);
      }
      if (members.length > LARGE_GROUP_SIZE) this.#cluster.recordCoverage("a large group");
      if (members.length === 0) this.#reportMismatch(node, "list()", group, "no group without members");
      this.#checkGroupMemberCounts(node, reader, group, members.length, perNode);
    }
    for (const [pid, count] of perProcess) {
      const found = reader.groupsOf(pid);
      if (found.length !== count) this.#reportMismatch(node, `groupsOf(${pid})`, found, `${count} groups`);
    }
    return total;
  }

  #checkGroupMemberCounts(
    node: SimulatedNode,
    reader: GroupReader,
    group: string,
    total: number,
    perNode: ReadonlyMap<NodeId, number>,
  ): void {
    if (reader.count(group) !== total)
      this.#reportMismatch(node, `count(${group})`, reader.count(group), total);
    const nodes = reader.nodesOf(group);
    if (nodes.size !== perNode.size)
      this.#reportMismatch(node, `nodesOf(${group})`, nodes.size, perNode.size);
    for (const [owner, count] of perNode) {
      const counted = reader.count(group, owner);
      if (nodes.get(owner) !== count)
        this.#reportMismatch(node, `nodesOf(${group})`, nodes.get(owner), count);
      if (counted !== count) this.#reportMismatch(node, `count(${group}, ${owner})`, counted, count);
      let pids = 0;
      for (const serial of reader.serialsOn(group, owner))
        pids += reader.has(group, makePid(owner, serial)) ? 1 : 0;
      if (pids !== count) this.#reportMismatch(node, `serialsOn(${group}, ${owner})`, pids, count);
    }
    const here = reader.localMembers(group).length;
    const expected = perNode.get(node.id) ?? 0;
    if (here !== expected) this.#reportMismatch(node, `localMembers(${group})`, here, expected);
  }

  #checkDeadNodeCleanedUp(gone: NodeId, node: SimulatedNode): void {
    if (node.stateMachine.isUp(gone)) return;
    const groups = node.stateMachine.groups(DEFAULT_SCOPE);
    const names = node.stateMachine.names(DEFAULT_SCOPE)?.count(gone) ?? 0;
    const group = groups?.list().find((each) => groups.count(each, gone) > 0);
    const left = [
      ...(names === 0 ? [] : [`${names} names`]),
      ...(group === undefined ? [] : [`members of group ${group}`]),
    ];
    if (left.length > 0)
      this.#cluster.throwInvariantViolation(
        "a node that is down has no names or members",
        `${node.id} has declared ${gone} down, but still shows ${left.join(" and ")} there`,
      );
  }

  #reportMismatch(node: SimulatedNode, read: string, seen: unknown, expected: unknown): never {
    this.#cluster.throwInvariantViolation(
      "all read methods agree",
      `${read} is ${seen} on ${node.id}, not ${expected}`,
    );
  }
}
