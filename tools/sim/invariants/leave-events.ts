import type { NameEvent } from "../../../src/global/types.ts";
import type { GroupEvent } from "../../../src/groups/types.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode, TrackedRequest } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";

type GroupLeftEvent = Extract<GroupEvent, { kind: "left" }>;
type UnregisteredEvent = Extract<NameEvent, { kind: "unregistered" }>;

const INVARIANT_NO_FALSE_LEAVE_OR_UNREGISTER_EVENTS = "no false leave or release is reported";

/**
 * No node reports more leaves than a member really made, or the release of a name that is still held. This also holds
 * for a node that catches up from a snapshot.
 */
export class FalseLeaveEventChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  /** How many leaves and releases each process's own node reported, keyed by group or name, and pid. */
  readonly #actualLeaveCounts = new Map<string, number>();
  /** When each holder's own node reported it as registered. */
  readonly #nameHeldSinceMs = new Map<string, number>();
  readonly #reportedLeaveCounts = new Map<SimNode, Map<string, number>>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterUserVisibleEvent(node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === "groupEvent" && effect.event.kind === "left")
        this.#onMemberLeftGroup(node, effect.event);
      else if (effect.kind === "nameEvent") this.#onNameEvent(node, effect.event);
    }
  }

  #onMemberLeftGroup(node: SimNode, { group, member, reason }: GroupLeftEvent): void {
    const key = `${group} ${member.pid}`;
    const actualLeaves = this.#actualLeaveCounts.get(key) ?? 0;
    if (member.node === node.id) {
      this.#actualLeaveCounts.set(key, actualLeaves + 1);
      return;
    }
    if (reason.kind !== "released") return;
    const times = this.#countReportedLeave(node, key);
    if (times > actualLeaves)
      this.#cluster.failInvariant(
        INVARIANT_NO_FALSE_LEAVE_OR_UNREGISTER_EVENTS,
        `${key}, on ${node.id}: ${times}, not ${actualLeaves}`,
      );
  }

  #onNameEvent(node: SimNode, event: NameEvent): void {
    if (event.kind === "unregistered") this.#onUnregistered(node, event);
    if (event.kind !== "registered" || event.registration.node !== node.id) return;
    const { name, pid } = event.registration;
    this.#nameHeldSinceMs.set(`name ${name} ${pid}`, this.#cluster.nowMs);
  }

  #onUnregistered(
    node: SimNode,
    { registration: { name, node: owner, pid }, reason }: UnregisteredEvent,
  ): void {
    const key = `name ${name} ${pid}`;
    if (owner === node.id) {
      this.#actualLeaveCounts.set(key, (this.#actualLeaveCounts.get(key) ?? 0) + 1);
      this.#nameHeldSinceMs.delete(key);
      return;
    }
    if (reason.kind !== "released") return;
    const sinceMs = this.#nameHeldSinceMs.get(key) ?? 0;
    const holder = this.#cluster.nodeOf(owner)?.stateMachine.names(DEFAULT_SCOPE)?.whereis(name);
    if (holder?.pid !== pid) return;
    // During a clash, even a holder's own node may hide the holder, and so not report its release.
    const hasClashed = this.#cluster.conflictResolverCalls.some(
      ({ atMs, clash }) =>
        atMs >= sinceMs && clash.name === name && clash.contenders.some((each) => each.pid === pid),
    );
    if (hasClashed || this.#wasNameReleasedByOtherNode(name, pid, sinceMs)) return;
    if (this.#countReportedLeave(node, key) > (this.#actualLeaveCounts.get(key) ?? 0))
      this.#cluster.failInvariant(
        INVARIANT_NO_FALSE_LEAVE_OR_UNREGISTER_EVENTS,
        `${name} of ${pid}, on ${node.id}`,
      );
  }

  /**
   * Allows for this sequence:
   * 1. n1 holds a name. n2, whose messages do not reach n1, takes it over and then releases it or exits.
   * 2. n3 reports the name as free before n1 learns of the takeover.
   */
  #wasNameReleasedByOtherNode(name: string, pid: Pid, sinceMs: number): boolean {
    const requests = this.#cluster.allNodes
      .flatMap((node) => [...node.requests.values()])
      .filter(({ command }) => "name" in command && command.name === name);
    return requests.some((taken) => {
      const newHolder = newHolderOf(taken);
      // A paused node handles requests late and in a different order, so compare completion times.
      if (newHolder === undefined || newHolder === pid || taken.doneAtMs < sinceMs) return false;
      return (
        this.#actualLeaveCounts.has(`name ${name} ${newHolder}`) ||
        requests.some(
          ({ answer, doneAtMs, command }) =>
            doneAtMs >= taken.askedAtMs && (command.kind === "unregister" || answer === "cancelled"),
        )
      );
    });
  }

  /** Counts a leave event on this node, and returns the new count for the key. */
  #countReportedLeave(node: SimNode, key: string): number {
    const reportedLeaves = this.#reportedLeaveCounts.get(node) ?? new Map<string, number>();
    this.#reportedLeaveCounts.set(node, reportedLeaves);
    const times = (reportedLeaves.get(key) ?? 0) + 1;
    reportedLeaves.set(key, times);
    return times;
  }
}

/** Returns the new holder that a takeover or transfer asks for. */
function newHolderOf({ command }: TrackedRequest): Pid | undefined {
  if (command.kind === "transfer") return command.to;
  return command.kind === "register" && command.takeover ? command.pid : undefined;
}
