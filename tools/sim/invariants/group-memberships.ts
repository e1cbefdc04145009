import type { Pid } from "../../../src/kernel/ids.ts";
import type { Value } from "../../../src/kernel/values/value.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeInput } from "../../../src/machine/types.ts";
import type { InvariantChecker } from "../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import type { SimulatedNode } from "../state-machine/node.ts";

interface GroupMembership {
  joinCount: number;
  meta: unknown;
}

/**
 * On its own node, a group member has the right join count (joins minus leaves) and its latest metadata. A dead process
 * is in no group.
 */
export class GroupMembershipChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  /** The expected memberships of each process, keyed by group. */
  readonly #expectedMemberships = new Map<Pid, Map<string, GroupMembership>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterSideEffectsApplied(node: SimulatedNode, input: NodeInput): void {
    if ("scope" in input && input.scope !== DEFAULT_SCOPE) return;
    switch (input.kind) {
      case "join":
        for (const pid of input.pids) this.#onMemberJoined(input.group, pid, input.meta);
        this.#checkMembershipsMatch(node, input.group, input.pids);
        return;
      case "leave":
        for (const pid of input.pids) this.#onMemberLeft(input.group, pid);
        this.#checkMembershipsMatch(node, input.group, input.pids);
        return;
      case "updateMember": {
        const membership = this.#expectedMemberships.get(input.pid)?.get(input.group);
        if (membership !== undefined) membership.meta = input.meta.get();
        this.#checkMembershipsMatch(node, input.group, [input.pid]);
        return;
      }
      case "exited":
        for (const group of node.stateMachine.groups(DEFAULT_SCOPE)?.groupsOf(input.pid) ?? [])
          this.#cluster.throwInvariantViolation(
            "no group contains a dead process",
            `${input.pid} in ${group}, on ${node.id}`,
          );
        this.#expectedMemberships.delete(input.pid);
        return;
    }
  }

  #onMemberJoined(group: string, pid: Pid, meta: Value | undefined): void {
    let groups = this.#expectedMemberships.get(pid);
    if (groups === undefined) {
      groups = new Map();
      this.#expectedMemberships.set(pid, groups);
    }
    const membership = groups.get(group);
    if (membership === undefined) {
      groups.set(group, { joinCount: 1, meta: meta?.get() });
      return;
    }
    membership.joinCount += 1;
    if (meta !== undefined) membership.meta = meta.get();
    this.#cluster.recordCoverage("a process joined a group more than once");
  }

  #onMemberLeft(group: string, pid: Pid): void {
    const groups = this.#expectedMemberships.get(pid);
    const membership = groups?.get(group);
    if (membership === undefined) return;
    membership.joinCount -= 1;
    if (membership.joinCount === 0) groups?.delete(group);
  }

  #checkMembershipsMatch(node: SimulatedNode, group: string, pids: readonly Pid[]): void {
    const reader = node.stateMachine.groups(DEFAULT_SCOPE);
    const members = reader?.localMembers(group) ?? [];
    for (const pid of pids) {
      const expected = this.#expectedMemberships.get(pid)?.get(group);
      const member = members.find((each) => each.pid === pid);
      const seen = `${group} ${pid}`;
      if (member?.joins !== expected?.joinCount)
        this.#cluster.throwInvariantViolation(
          "joins are counted",
          `${seen}: ${member?.joins}, expected ${expected?.joinCount}`,
        );
      if (member?.meta !== expected?.meta)
        this.#cluster.throwInvariantViolation(
          "a member has its latest metadata",
          `${seen}: ${member?.meta}, expected ${expected?.meta}`,
        );
    }
  }
}
