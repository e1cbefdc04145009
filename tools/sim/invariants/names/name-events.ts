import type { NameEvent } from "../../../../src/global/types.ts";
import { type NodeId, nodeOfPid } from "../../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { planLosesNoMessages } from "../../plans/plan-predicates.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** The maximum replication lag when no messages are lost. */
const MAX_REPLICATION_LAG_MS = 1_000;

interface NameEventHistory {
  /** The last revision of each registration that this node reported as unregistered. */
  readonly lastRevisionOfRemovedRegistrations: Map<string, number>;
  /** Every registration that this node has reported. */
  readonly seenRegistrations: Set<string>;
  /** When each name last changed on this node. */
  readonly lastChangeTimeByName: Map<string, number>;
}

/**
 * A node's name events are consistent: owners are up, ended registrations stay ended, and callers see their own
 * registrations.
 */
export class NameRegistryEventChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #isNetworkLossless: boolean;
  readonly #eventHistoryByNode = new Map<SimulatedNode, NameEventHistory>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    this.#isNetworkLossless = planLosesNoMessages(world.plan);
  }

  checkAfterRequestOrEvent(node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    const owners = new Set<NodeId>();
    for (const effect of effects) {
      if (effect.kind === "nameEvent") this.#onNameRegistryEvent(node, effect.event, owners);
      else if (effect.kind === "groupEvent" && "member" in effect.event && effect.event.kind !== "left")
        owners.add(effect.event.member.node);
      else if (effect.kind === "nodeEvent" && effect.event.kind === "down")
        owners.delete(effect.event.node.id);
      else if (effect.kind === "answer" && effect.answer.kind === "registration")
        this.#onNameRegistered(node, effect.request, effect.answer.registration);
    }
    for (const owner of owners) {
      if (!node.stateMachine.isUp(owner))
        this.#cluster.throwInvariantViolation(
          "only nodes that are up own names or members",
          `${owner} on ${node.id}`,
        );
    }
  }

  #onNameRegistryEvent(node: SimulatedNode, event: NameEvent, owners: Set<NodeId>): void {
    if (event.kind !== "registered" && event.kind !== "unregistered" && event.kind !== "updated") return;
    const { name, pid, node: owner, revision } = event.registration;
    const seen = this.#eventHistoryOf(node);
    seen.lastChangeTimeByName.set(name, this.#cluster.nowMs);
    const key = `${name} ${owner}`;
    const sequence = Number(revision.slice(revision.lastIndexOf(":") + 1));
    if (event.kind === "unregistered") {
      seen.lastRevisionOfRemovedRegistrations.set(key, sequence);
      return;
    }
    owners.add(owner);
    seen.seenRegistrations.add(`${name} ${pid}`);
    // Checked only in lossless plans: during a clash, a contender may be hidden and then reappear.
    if (
      this.#isNetworkLossless &&
      sequence <= (seen.lastRevisionOfRemovedRegistrations.get(key) ?? 0) &&
      !this.#hasAnyNodeExitedRecently()
    )
      this.#cluster.throwInvariantViolation(
        "an ended registration does not reappear",
        `${name} of ${pid}, on ${node.id}`,
      );
  }

  /** After a successful registration, the caller's node shows the name, or has shown it and seen it end. */
  #onNameRegistered(
    node: SimulatedNode,
    request: number,
    { name, pid }: { readonly name: string; readonly pid: string },
  ): void {
    const tracked = node.requests.get(request);
    if (tracked?.stateMachineInput.kind !== "register" || tracked.stateMachineInput.takeover) return;
    const owner = nodeOfPid(tracked.stateMachineInput.pid);
    if (this.#cluster.nodeById(owner)?.isProcessRunning(tracked.stateMachineInput.pid) !== true) return;
    // A local registration may lose a clash in the same step. A registration on a node that is down has already ended.
    if (owner === node.id || !node.stateMachine.isUp(owner)) return;
    // The name may have been released or handed over before the registration replicated to this node.
    if (!this.#hasOnlyPlainRegisterRequests(name)) return;
    // The registration may have lost a clash on another node before it replicated to this node.
    if (this.#cluster.conflictResolverCalls.some(({ nameConflict }) => nameConflict.name === name)) return;
    const shown = node.stateMachine.names(DEFAULT_SCOPE)?.whereis(name)?.pid;
    // After a partition, the registration may lose a clash before the caller gets the reply.
    if (shown === pid || (shown !== undefined && !this.#isNetworkLossless)) return;
    const seen = this.#eventHistoryOf(node);
    const changedAtMs = seen.lastChangeTimeByName.get(name) ?? Number.NEGATIVE_INFINITY;
    if (!seen.seenRegistrations.has(`${name} ${pid}`) && changedAtMs < tracked.sentAtMs)
      this.#cluster.throwInvariantViolation(
        "a caller finds what it registered",
        `${name} of ${pid}, on ${node.id}`,
      );
  }

  #hasOnlyPlainRegisterRequests(name: string): boolean {
    return this.#cluster.allSubmittedRequests.every(
      ({ stateMachineInput }) =>
        !("name" in stateMachineInput) ||
        stateMachineInput.name !== name ||
        (stateMachineInput.kind === "register" && !stateMachineInput.takeover),
    );
  }

  /**
   * When a node that took over a name leaves, its record of the takeover goes with it. A node that lags behind the
   * former holder then shows that holder again until it catches up.
   */
  #hasAnyNodeExitedRecently(): boolean {
    const sinceMs = this.#cluster.nowMs - MAX_REPLICATION_LAG_MS;
    return this.#cluster.allNodesEverStarted.some(
      ({ exitedAtMs }) => exitedAtMs !== undefined && exitedAtMs >= sinceMs,
    );
  }

  #eventHistoryOf(node: SimulatedNode): NameEventHistory {
    let seen = this.#eventHistoryByNode.get(node);
    if (seen === undefined) {
      seen = {
        lastRevisionOfRemovedRegistrations: new Map(),
        seenRegistrations: new Set(),
        lastChangeTimeByName: new Map(),
      };
      this.#eventHistoryByNode.set(node, seen);
    }
    return seen;
  }
}
