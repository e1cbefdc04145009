import type { ReadableNameTable } from "../../../../src/global/context.ts";
import type { Pid } from "../../../../src/kernel/ids.ts";
import { MAX_RETRY_MS } from "../../../../src/kernel/time/retry-delay.ts";
import type { Operation } from "../../../../src/machine/operations.ts";
import type { ClusterMessage } from "../../../../src/machine/protocol.ts";
import { DEFAULT_SCOPE } from "../../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { ConflictResolverCall, SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** Enough time for a clash to replicate to all connected nodes, even if one message is lost. Some resolvers take longer. */
const MAX_REPLICATION_DELAY_MS = 1_500;

/** After a long loss, a node's requests for a table have backed off. Another peer's table can restart the last wait. */
const MAX_BACKOFF_MS = 2 * MAX_RETRY_MS;

const INVARIANT_NODES_AGREE_ON_NAME_OWNER = "while a clash is open all show the same holder";

/**
 * While a clash is unresolved, nodes that know the same contenders show the same holder: the oldest, with ties broken
 * the same way.
 */
export class UnresolvedConflictChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  /** The first holder that any node showed, keyed by the set of contenders. */
  readonly #firstSeenOwnerByConflict = new Map<string, Pid | undefined>();
  #checkedResolverCallCount = 0;
  #lastConflictResolvedAtMs = Number.NEGATIVE_INFINITY;
  #lastMembershipChangeMs = Number.NEGATIVE_INFINITY;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterStateTransition(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "resolved") this.#lastConflictResolvedAtMs = this.#cluster.nowMs;
    if (effects.some(({ kind }) => kind === "nodeEvent")) this.#lastMembershipChangeMs = this.#cluster.nowMs;
    if (input.kind !== "frame") return;
    for (const message of input.messages)
      for (const operation of extractReplicatedOperations(message))
        if (operation.kind === "namePut") this.#compareNameOwners(node, operation.name);
  }

  /** Checks that nodes with the same contenders show the same holder. This must hold under any fault. */
  #compareNameOwners(node: SimulatedNode, name: string): void {
    const table = node.stateMachine.names(DEFAULT_SCOPE) as ReadableNameTable | undefined;
    // Look the name up even if it has one contender. That fills the lookup cache, so a stale entry would be noticed
    // later.
    const pid = table?.whereis(name)?.pid;
    const contenders = table?.visible(name) ?? [];
    if (contenders.length < 2) return;
    const known = contenders
      .map(({ owner, id }) => `${owner}:${id}`)
      .sort()
      .join();
    const first = this.#firstSeenOwnerByConflict.get(known) ?? pid;
    this.#firstSeenOwnerByConflict.set(known, first);
    if (pid !== first)
      this.#cluster.throwInvariantViolation(
        INVARIANT_NODES_AGREE_ON_NAME_OWNER,
        `${name}: ${pid} on ${node.id}, and ${first} before, of ${known}`,
      );
  }

  afterSideEffectsApplied(): void {
    const { clock, conflictResolverCalls } = this.#cluster;
    for (
      ;
      this.#checkedResolverCallCount < conflictResolverCalls.length;
      this.#checkedResolverCallCount += 1
    ) {
      const resolverCall = conflictResolverCalls[this.#checkedResolverCallCount] as ConflictResolverCall;
      clock.after(MAX_REPLICATION_DELAY_MS, () => this.#checkNodesAgreeOnOwner(resolverCall));
    }
  }

  #checkNodesAgreeOnOwner({ nameConflict, atMs }: ConflictResolverCall): void {
    const world: SimulatedCluster = this.#cluster;
    const { nowMs, plan } = world;
    const isTouched = plan.operations.some(
      (each) =>
        "name" in each &&
        each.name === nameConflict.name &&
        each.atMs > atMs - MAX_REPLICATION_DELAY_MS &&
        each.atMs <= nowMs,
    );
    const areAllRunning = nameConflict.contenders.every(({ pid }) =>
      world.allNodesEverStarted.some((node) => node.isProcessRunning(pid)),
    );
    if (
      isTouched ||
      !areAllRunning ||
      this.#lastConflictResolvedAtMs >= atMs ||
      world.hadFaultInTimeRange(atMs - MAX_REPLICATION_DELAY_MS, nowMs)
    )
      return;
    // A node that has not reconnected to a peer, or has only just, does not know the peer's names yet.
    const { length } = world.runningNodes;
    if (
      this.#lastMembershipChangeMs > nowMs - MAX_REPLICATION_DELAY_MS / 2 ||
      world.runningNodes.some(({ stateMachine: machine }) => machine.nodes().length !== length)
    )
      return;
    const mayBackOff = world.hadFaultInTimeRange(nowMs - MAX_BACKOFF_MS, nowMs);
    const shown = world.runningNodes
      .filter((node) => node.isReady && (!mayBackOff || hasAllContenders(node, nameConflict)))
      .map((node) => ({
        node,
        pid: node.stateMachine.names(DEFAULT_SCOPE)?.whereis(nameConflict.name)?.pid,
      }));
    world.recordCoverage("an unresolved clash is checked");
    const other = shown.find(({ pid }) => pid !== shown[0]?.pid);
    if (other !== undefined)
      world.throwInvariantViolation(
        INVARIANT_NODES_AGREE_ON_NAME_OWNER,
        `${nameConflict.name}: ${shown[0]?.pid} on ${shown[0]?.node.id}, ${other.pid} on ${other.node.id}`,
      );
  }
}

function hasAllContenders(
  { stateMachine }: SimulatedNode,
  { contenders, name }: ConflictResolverCall["nameConflict"],
): boolean {
  const table = stateMachine.names(DEFAULT_SCOPE) as ReadableNameTable | undefined;
  const entries = table?.entriesForName(name) ?? [];
  return contenders.every(({ node }) => entries.some(({ owner }) => owner === node));
}

function extractReplicatedOperations(message: ClusterMessage): readonly Operation[] {
  if (message.kind === "operations") return message.operations;
  return message.kind === "snapshot" ? message.entries.map(({ operation }) => operation) : [];
}
