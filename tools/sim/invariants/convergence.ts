import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import { EXTRA_NAMESPACES } from "../machine/operations.ts";
import type { SimulatedCluster } from "../machine/world.ts";
import { firstDifference } from "../map-difference.ts";

/** At quiescence, all nodes agree on members, names and groups, and these match the processes that really run. */
export class ClusterConvergenceChecker implements Invariant {
  readonly #cluster: SimulatedCluster;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAtEndOfRun(): void {
    const nodes = this.#cluster.runningNodes;
    for (const node of nodes) {
      if (!node.isReady) this.#cluster.failInvariant("every node joins", `${node.id} has not`);
    }
    const [first, ...others] = nodes;
    if (first === undefined) return;
    this.#checkMembership(nodes);
    const [names, groups] = [snapshotNames(first), snapshotGroups(first)];
    for (const other of others) {
      this.#expectEqual("all nodes agree on the names", first, names, other, snapshotNames(other));
      this.#expectEqual("all nodes agree on the groups", first, groups, other, snapshotGroups(other));
    }
    for (const { name, pid } of first.stateMachine.names(DEFAULT_SCOPE)?.list() ?? []) {
      if (!this.#isProcessRunning(pid))
        this.#cluster.failInvariant("no dead process holds a name", `${name} by ${pid}`);
    }
    this.#checkGroupsMatchLocalMembers(nodes, groups);
    for (const scope of EXTRA_NAMESPACES.values()) this.#checkExtraNamespace(scope, nodes);
  }

  #checkExtraNamespace(scope: string, nodes: readonly SimNode[]): void {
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

  #checkMembership(nodes: readonly SimNode[]): void {
    const ids = nodes.map(({ id }) => id).sort();
    for (const node of nodes) {
      const views = node.stateMachine.nodes();
      const seen = views.map(({ id, state }) => (state === "up" ? id : `${id} (${state})`)).sort();
      if (seen.join() !== ids.join())
        this.#cluster.failInvariant(
          "all nodes find each other",
          `${node.id} sees ${seen.join()}, of ${ids.join()}`,
        );
      for (const { id, scopes } of views) {
        const open = this.#cluster
          .nodeOf(id)
          ?.stateMachine.nodes()
          .find((one) => one.id === id)?.scopes;
        if (open?.join() !== scopes.join())
          this.#cluster.failInvariant(
            "all nodes agree on each node's open scopes",
            `${id}, on ${node.id}: ${scopes.join()}`,
          );
      }
    }
  }

  #expectEqual(
    rule: string,
    first: SimNode,
    expected: ReadonlyMap<string, string>,
    other: SimNode,
    found: ReadonlyMap<string, string>,
  ): void {
    const differing = firstDifference(expected, found);
    if (differing === undefined) return;
    const { key, left, right } = differing;
    this.#cluster.failInvariant(rule, `${key}: ${left} on ${first.id}, ${right} on ${other.id}`);
  }

  #isProcessRunning(pid: string): boolean {
    return this.#cluster.runningNodes.some((node) =>
      [...node.processes].some(([one, end]) => one === pid && end === undefined),
    );
  }

  #checkGroupsMatchLocalMembers(nodes: readonly SimNode[], seen: ReadonlyMap<string, string>): void {
    const truth = new Map<string, string>();
    for (const node of nodes) {
      const reader = node.stateMachine.groups(DEFAULT_SCOPE);
      for (const group of reader?.list() ?? []) {
        for (const { pid, joins, meta } of reader?.localMembers(group) ?? []) {
          truth.set(`${group} ${pid}`, `${joins} ${String(meta)}`);
          if (!this.#isProcessRunning(pid))
            this.#cluster.failInvariant("no group contains a dead process", `${pid} in ${group}`);
        }
      }
    }
    const differing = firstDifference(seen, truth);
    if (differing === undefined) return;
    const { key, left, right } = differing;
    this.#cluster.failInvariant(
      "groups are the union of each node's local members",
      `${key}: ${left}, expected ${right}`,
    );
  }
}

function snapshotNames(node: SimNode): ReadonlyMap<string, string> {
  const reader = node.stateMachine.names(DEFAULT_SCOPE);
  return new Map(
    [...(reader?.list() ?? [])].map(({ name, pid, revision, meta }) => [name, `${pid} ${revision} ${meta}`]),
  );
}

function snapshotGroups(node: SimNode, scope = DEFAULT_SCOPE): ReadonlyMap<string, string> {
  const reader = node.stateMachine.groups(scope);
  return new Map(
    (reader?.list() ?? []).flatMap((group) =>
      (reader?.members(group) ?? []).map(
        ({ pid, joins, meta }) => [`${group} ${pid}`, `${joins} ${String(meta)}`] as const,
      ),
    ),
  );
}
