import type { NameEvent } from "../../../src/global/types.ts";
import { type NodeId, nodeOfPid } from "../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";
import { isLosslessPlan } from "../plan-predicates.ts";

/** The maximum replication lag when no messages are lost. */
const MAX_REPLICATION_LAG_MS = 1_000;

interface ReportedNames {
  /** The last revision of each registration that this node reported as unregistered. */
  readonly unregisteredRevisions: Map<string, number>;
  /** Every registration that this node has reported. */
  readonly visibleNames: Set<string>;
  /** When each name last changed on this node. */
  readonly changedAtMs: Map<string, number>;
}

/**
 * A node's name events are consistent: owners are up, ended registrations stay ended, and callers see their own
 * registrations.
 */
export class NameRegistryEventChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  readonly #isNetworkLossless: boolean;
  readonly #reportedNamesByNode = new Map<SimNode, ReportedNames>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    this.#isNetworkLossless = isLosslessPlan(world.plan);
  }

  afterUserVisibleEvent(node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    const owners = new Set<NodeId>();
    for (const effect of effects) {
      if (effect.kind === "nameEvent") this.#onEvent(node, effect.event, owners);
      else if (effect.kind === "groupEvent" && "member" in effect.event && effect.event.kind !== "left")
        owners.add(effect.event.member.node);
      else if (effect.kind === "nodeEvent" && effect.event.kind === "down")
        owners.delete(effect.event.node.id);
      else if (effect.kind === "answer" && effect.answer.kind === "registration")
        this.#onRegistered(node, effect.request, effect.answer.registration);
    }
    for (const owner of owners) {
      if (!node.stateMachine.isUp(owner))
        this.#cluster.failInvariant("only nodes that are up own names or members", `${owner} on ${node.id}`);
    }
  }

  #onEvent(node: SimNode, event: NameEvent, owners: Set<NodeId>): void {
    if (event.kind !== "registered" && event.kind !== "unregistered" && event.kind !== "updated") return;
    const { name, pid, node: owner, revision } = event.registration;
    const seen = this.#reportedNamesOf(node);
    seen.changedAtMs.set(name, this.#cluster.nowMs);
    const key = `${name} ${owner}`;
    const sequence = Number(revision.slice(revision.lastIndexOf(":") + 1));
    if (event.kind === "unregistered") {
      seen.unregisteredRevisions.set(key, sequence);
      return;
    }
    owners.add(owner);
    seen.visibleNames.add(`${name} ${pid}`);
    // Checked only in lossless plans: during a clash, a contender may be hidden and then reappear.
    if (
      this.#isNetworkLossless &&
      sequence <= (seen.unregisteredRevisions.get(key) ?? 0) &&
      !this.#hasAnyNodeExitedRecently()
    )
      this.#cluster.failInvariant(
        "an ended registration does not reappear",
        `${name} of ${pid}, on ${node.id}`,
      );
  }

  /** After a successful registration, the caller's node shows the name, or has shown it and seen it end. */
  #onRegistered(
    node: SimNode,
    request: number,
    { name, pid }: { readonly name: string; readonly pid: string },
  ): void {
    const tracked = node.requests.get(request);
    if (tracked?.command.kind !== "register" || tracked.command.takeover) return;
    const owner = nodeOfPid(tracked.command.pid);
    if (this.#cluster.nodeOf(owner)?.isRunning(tracked.command.pid) !== true) return;
    // A local registration may lose a clash in the same step. A registration on a node that is down has already ended.
    if (owner === node.id || !node.stateMachine.isUp(owner)) return;
    // The name may have been released or handed over before the registration replicated to this node.
    if (!this.#nameHadOnlyRegisterRequests(name)) return;
    // The registration may have lost a clash on another node before it replicated to this node.
    if (this.#cluster.conflictResolverCalls.some(({ clash }) => clash.name === name)) return;
    const shown = node.stateMachine.names(DEFAULT_SCOPE)?.whereis(name)?.pid;
    // After a partition, the registration may lose a clash before the caller gets the reply.
    if (shown === pid || (shown !== undefined && !this.#isNetworkLossless)) return;
    const seen = this.#reportedNamesOf(node);
    const changedAtMs = seen.changedAtMs.get(name) ?? Number.NEGATIVE_INFINITY;
    if (!seen.visibleNames.has(`${name} ${pid}`) && changedAtMs < tracked.askedAtMs)
      this.#cluster.failInvariant("a caller finds what it registered", `${name} of ${pid}, on ${node.id}`);
  }

  #nameHadOnlyRegisterRequests(name: string): boolean {
    return this.#cluster.requests.every(
      ({ command }) =>
        !("name" in command) || command.name !== name || (command.kind === "register" && !command.takeover),
    );
  }

  /**
   * When a node that took over a name leaves, its record of the takeover goes with it. A node that lags behind the
   * former holder then shows that holder again until it catches up.
   */
  #hasAnyNodeExitedRecently(): boolean {
    const sinceMs = this.#cluster.nowMs - MAX_REPLICATION_LAG_MS;
    return this.#cluster.allNodes.some(({ endedAtMs }) => endedAtMs !== undefined && endedAtMs >= sinceMs);
  }

  #reportedNamesOf(node: SimNode): ReportedNames {
    let seen = this.#reportedNamesByNode.get(node);
    if (seen === undefined) {
      seen = { unregisteredRevisions: new Map(), visibleNames: new Set(), changedAtMs: new Map() };
      this.#reportedNamesByNode.set(node, seen);
    }
    return seen;
  }
}
