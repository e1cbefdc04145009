import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { InvariantChecker } from "../checking/invariant-checker.ts";
import { findFirstMapDifference } from "../checking/map-difference.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import type { SimulatedNode } from "../state-machine/node.ts";
import { NAMESPACE_BY_PROCESS_GROUP_NAME } from "../state-machine/operations.ts";

/** At quiescence, all nodes agree on members, names and groups, and these match the processes that really run. */
export class ClusterConvergenceChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAtEndOfRun(): void {
    const nodes = this.#cluster.runningNodes;
    for (const node of nodes) {
      if (!node.isReady) this.#cluster.throwInvariantViolation("every node joins", `${node.id} has not`);
    }
    const [first, ...others] = nodes;
    if (first === undefined) return;
    this.#checkMembership(nodes);
    const [names, groups] = [snapshotRegisteredNames(first), snapshotGroups(first)];
    for (const other of others) {
      this.#expectEqual("all nodes agree on the names", first, names, other, snapshotRegisteredNames(other));
      this.#expectEqual("all nodes agree on the groups", first, groups, other, snapshotGroups(other));
    }
    for (const { name, pid } of first.stateMachine.names(DEFAULT_SCOPE)?.list() ?? []) {
      if (!this.#isProcessRunning(pid))
        this.#cluster.throwInvariantViolation("no dead process holds a name", `${name} by ${pid}`);
    }
    this.#checkGroupMemberLists(nodes, groups);
    for (const scope of NAMESPACE_BY_PROCESS_GROUP_NAME.values()) this.#checkNamespaceConverged(scope, nodes);
  }

  #checkNamespaceConverged(scope: string, nodes: readonly SimulatedNode[]): void {
    const [first, ...others] = nodes.filter((node) => node.stateMachine.groups(scope) !== undefined);
    if (first === undefined || others.length === 0) return;
    this.#cluster.recordCoverage("several nodes have an extra scope open");
    const groups = snapshotGroups(first, scope);
    for (const other of others)
      this.#expectEqual(
        "all nodes agree on extra scopes",
        first,
        groups,
        other,
        snapshotGroups(other, scope),
      );
  }

  #checkMembership(nodes: readonly SimulatedNode[]): void {
    const ids = nodes.map(({ id }) => id).sort();
    for (const node of nodes) {
      const views = node.stateMachine.nodes();
      const seen = views.map(({ id, state }) => (state === "up" ? id : `${id} (${state})`)).sort();
      if (seen.join() !== ids.join())
        this.#cluster.throwInvariantViolation(
          "all nodes find each other",
          `${node.id} sees ${seen.join()}, of ${ids.join()}`,
        );
      for (const { id, scopes } of views) {
        const open = this.#cluster
          .nodeById(id)
          ?.stateMachine.nodes()
          .find((one) => one.id === id)?.scopes;
        if (open?.join() !== scopes.join())
          this.#cluster.throwInvariantViolation(
            "all nodes agree on each node's open scopes",
            `${id}, on ${node.id}: ${scopes.join()}`,
          );
      }
    }
  }

  #expectEqual(
    rule: string,
    first: SimulatedNode,
    expected: ReadonlyMap<string, string>,
    other: SimulatedNode,
    found: ReadonlyMap<string, string>,
  ): void {
    const differing = findFirstMapDifference(expected, found);
    if (differing === undefined) return;
    const { key, leftValue, rightValue } = differing;
    this.#cluster.throwInvariantViolation(
      rule,
      `${key}: ${leftValue} on ${first.id}, ${rightValue} on ${other.id}`,
    );
  }

  #isProcessRunning(pid: string): boolean {
    return this.#cluster.runningNodes.some((node) =>
      [...node.exitReasonByPid].some(([one, end]) => one === pid && end === undefined),
    );
  }

  #checkGroupMemberLists(nodes: readonly SimulatedNode[], seen: ReadonlyMap<string, string>): void {
    const truth = new Map<string, string>();
    for (const node of nodes) {
      const reader = node.stateMachine.groups(DEFAULT_SCOPE);
      for (const group of reader?.list() ?? []) {
        for (const { pid, joins, meta } of reader?.localMembers(group) ?? []) {
          truth.set(`${group} ${pid}`, `${joins} ${String(meta)}`);
          if (!this.#isProcessRunning(pid))
            this.#cluster.throwInvariantViolation("no group contains a dead process", `${pid} in ${group}`);
        }
      }
    }
    const differing = findFirstMapDifference(seen, truth);
    if (differing === undefined) return;
    const { key, leftValue, rightValue } = differing;
    this.#cluster.throwInvariantViolation(
      "groups are the union of each node's local members",
      `${key}: ${leftValue}, expected ${rightValue}`,
    );
  }
}

function snapshotRegisteredNames(node: SimulatedNode): ReadonlyMap<string, string> {
  const reader = node.stateMachine.names(DEFAULT_SCOPE);
  return new Map(
    [...(reader?.list() ?? [])].map(({ name, pid, revision, meta }) => [name, `${pid} ${revision} ${meta}`]),
  );
}

function snapshotGroups(node: SimulatedNode, scope = DEFAULT_SCOPE): ReadonlyMap<string, string> {
  const reader = node.stateMachine.groups(scope);
  return new Map(
    (reader?.list() ?? []).flatMap((group) =>
      (reader?.members(group) ?? []).map(
        ({ pid, joins, meta }) => [`${group} ${pid}`, `${joins} ${String(meta)}`] as const,
      ),
    ),
  );
}
