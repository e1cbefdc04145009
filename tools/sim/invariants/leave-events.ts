import type { NameEvent } from "../../../src/global/types.ts";
import type { GroupEvent } from "../../../src/groups/types.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { InvariantChecker } from "../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import type { SimulatedNode, StateMachineRequestRecord } from "../state-machine/node.ts";

type GroupLeftEvent = Extract<GroupEvent, { kind: "left" }>;
type NameUnregisteredEvent = Extract<NameEvent, { kind: "unregistered" }>;

const INVARIANT_NO_SPURIOUS_LEAVE_EVENTS = "no false leave or release is reported";

/**
 * No node reports more leaves than a member really made, or the release of a name that is still held. This also holds
 * for a node that catches up from a snapshot.
 */
export class SpuriousLeaveEventChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  /** How many leaves and releases each process's own node reported, keyed by group or name, and pid. */
  readonly #leaveCountsOnOwningNode = new Map<string, number>();
  /** When each holder's own node reported it as registered. */
  readonly #registeredAtMsByNameAndPid = new Map<string, number>();
  readonly #leaveCountsSeenByPeers = new Map<SimulatedNode, Map<string, number>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === "groupEvent" && effect.event.kind === "left")
        this.#onMemberLeftGroup(node, effect.event);
      else if (effect.kind === "nameEvent") this.#onNameRegistryEvent(node, effect.event);
    }
  }

  #onMemberLeftGroup(node: SimulatedNode, { group, member, reason }: GroupLeftEvent): void {
    const key = `${group} ${member.pid}`;
    const actualLeaves = this.#leaveCountsOnOwningNode.get(key) ?? 0;
    if (member.node === node.id) {
      this.#leaveCountsOnOwningNode.set(key, actualLeaves + 1);
      return;
    }
    if (reason.kind !== "released") return;
    const times = this.#countReportedLeave(node, key);
    if (times > actualLeaves)
      this.#cluster.throwInvariantViolation(
        INVARIANT_NO_SPURIOUS_LEAVE_EVENTS,
        `${key}, on ${node.id}: ${times}, not ${actualLeaves}`,
      );
  }

  #onNameRegistryEvent(node: SimulatedNode, event: NameEvent): void {
    if (event.kind === "unregistered") this.#onNameUnregistered(node, event);
    if (event.kind !== "registered" || event.registration.node !== node.id) return;
    const { name, pid } = event.registration;
    this.#registeredAtMsByNameAndPid.set(`name ${name} ${pid}`, this.#cluster.nowMs);
  }

  #onNameUnregistered(
    node: SimulatedNode,
    { registration: { name, node: owner, pid }, reason }: NameUnregisteredEvent,
  ): void {
    const key = `name ${name} ${pid}`;
    if (owner === node.id) {
      this.#leaveCountsOnOwningNode.set(key, (this.#leaveCountsOnOwningNode.get(key) ?? 0) + 1);
      this.#registeredAtMsByNameAndPid.delete(key);
      return;
    }
    if (reason.kind !== "released") return;
    const sinceMs = this.#registeredAtMsByNameAndPid.get(key) ?? 0;
    const holder = this.#cluster.nodeById(owner)?.stateMachine.names(DEFAULT_SCOPE)?.whereis(name);
    if (holder?.pid !== pid) return;
    // During a clash, even a holder's own node may hide the holder, and so not report its release.
    const hasClashed = this.#cluster.conflictResolverCalls.some(
      ({ atMs, nameConflict }) =>
        atMs >= sinceMs &&
        nameConflict.name === name &&
        nameConflict.contenders.some((each) => each.pid === pid),
    );
    if (hasClashed || this.#wasUnregisteredRemotely(name, pid, sinceMs)) return;
    if (this.#countReportedLeave(node, key) > (this.#leaveCountsOnOwningNode.get(key) ?? 0))
      this.#cluster.throwInvariantViolation(
        INVARIANT_NO_SPURIOUS_LEAVE_EVENTS,
        `${name} of ${pid}, on ${node.id}`,
      );
  }

  /**
   * Allows for this sequence:
   * 1. n1 holds a name. n2, whose messages do not reach n1, takes it over and then releases it or exits.
   * 2. n3 reports the name as free before n1 learns of the takeover.
   */
  #wasUnregisteredRemotely(name: string, pid: Pid, sinceMs: number): boolean {
    const requests = this.#cluster.allNodesEverStarted
      .flatMap((node) => [...node.requests.values()])
      .filter(({ stateMachineInput }) => "name" in stateMachineInput && stateMachineInput.name === name);
    return requests.some((taken) => {
      const newHolder = newOwnerRequestedBy(taken);
      // A paused node handles requests late and in a different order, so compare completion times.
      if (newHolder === undefined || newHolder === pid || taken.succeededAtMs < sinceMs) return false;
      return (
        this.#leaveCountsOnOwningNode.has(`name ${name} ${newHolder}`) ||
        requests.some(
          ({ response, succeededAtMs, stateMachineInput }) =>
            succeededAtMs >= taken.sentAtMs &&
            (stateMachineInput.kind === "unregister" || response === "cancelled"),
        )
      );
    });
  }

  /** Counts a leave event on this node, and returns the new count for the key. */
  #countReportedLeave(node: SimulatedNode, key: string): number {
    const reportedLeaves = this.#leaveCountsSeenByPeers.get(node) ?? new Map<string, number>();
    this.#leaveCountsSeenByPeers.set(node, reportedLeaves);
    const times = (reportedLeaves.get(key) ?? 0) + 1;
    reportedLeaves.set(key, times);
    return times;
  }
}

/** Returns the new holder that a takeover or transfer asks for. */
function newOwnerRequestedBy({ stateMachineInput }: StateMachineRequestRecord): Pid | undefined {
  if (stateMachineInput.kind === "transfer") return stateMachineInput.to;
  return stateMachineInput.kind === "register" && stateMachineInput.takeover
    ? stateMachineInput.pid
    : undefined;
}
