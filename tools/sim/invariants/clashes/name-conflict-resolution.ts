import type { Pid } from "../../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { planHasNoPartitions } from "../../plans/plan-predicates.ts";
import type { ConflictResolverCall, SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/**
 * Each name clash is resolved once, by a node that sees all contenders, and only contenders are terminated. Clashes
 * occur only after a partition or a crash.
 */
export class ConflictResolutionChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #isPartitionFree: boolean;
  readonly #conflictingPids = new Set<Pid>();
  readonly #resolvedConflicts = new Map<string, ConflictResolverCall>();
  #checkedResolverCallCount = 0;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    this.#isPartitionFree = planHasNoPartitions(world.plan);
  }

  checkAfterRequestOrEvent(node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === "exit") this.#checkProcessKilledByConflict(node, effect);
    }
  }

  afterSideEffectsApplied(): void {
    const { conflictResolverCalls } = this.#cluster;
    for (; this.#checkedResolverCallCount < conflictResolverCalls.length; this.#checkedResolverCallCount += 1)
      this.#checkResolverCall(conflictResolverCalls[this.#checkedResolverCallCount] as ConflictResolverCall);
  }

  #checkProcessKilledByConflict(
    node: SimulatedNode,
    { pid, reason }: Extract<NodeEffect, { kind: "exit" }>,
  ): void {
    if (reason.kind !== "nameClash")
      this.#cluster.throwInvariantViolation(
        "only a clash terminates a process",
        `${pid} on ${node.id}: ${reason.kind}`,
      );
    if (!this.#conflictingPids.has(pid))
      this.#cluster.throwInvariantViolation(
        "only contenders shown to a resolver are terminated",
        `${pid} on ${node.id}`,
      );
    const { name, winner } = reason;
    if (winner === undefined || node.stateMachine.names(DEFAULT_SCOPE)?.whereis(name) !== undefined) return;
    // The verdict still applies if the winner unregisters the name before the loser is notified.
    const { clock, plan } = this.#cluster;
    const nowMs = clock.now().monotonicMs;
    if (plan.operations.some((one) => one.kind === "unregister" && one.name === name && one.atMs <= nowMs))
      return;
    if (this.#cluster.allNodesEverStarted.some((one) => one.isProcessRunning(winner)))
      this.#cluster.throwInvariantViolation(
        "no contender loses to one that has lost",
        `${name} of ${pid}, to ${winner}, on ${node.id}`,
      );
  }

  #checkResolverCall(resolverCall: ConflictResolverCall): void {
    const { nameConflict, resolvingNode, atMs } = resolverCall;
    const world: SimulatedCluster = this.#cluster;
    if (this.#isPartitionFree)
      world.throwInvariantViolation(
        "no clash without partition or crash",
        `${nameConflict.name}, decided by ${resolvingNode.id}`,
      );
    if (nameConflict.contenders.length < 2)
      world.throwInvariantViolation("a clash has two contenders", `${nameConflict.name}`);
    for (const { pid } of nameConflict.contenders) this.#conflictingPids.add(pid);
    world.recordCoverage(`a clash of ${Math.min(nameConflict.contenders.length, 3)}`);
    const [oldest, second] = nameConflict.contenders;
    if (oldest?.registeredAt === second?.registeredAt)
      world.recordCoverage("contenders have equal timestamps");
    const key = `${nameConflict.name}: ${nameConflict.contenders.map(({ pid, registeredAt }) => pid + registeredAt).join()}`;
    const former = this.#resolvedConflicts.get(key);
    this.#resolvedConflicts.set(key, resolverCall);
    if (former === undefined) return;
    // A clash may be resolved again only if the resolving node was cut off before its verdict was applied, or the
    // winner died.
    const isJustified =
      !former.resolvingNode.isAlive ||
      world.hadFaultInTimeRange(former.atMs, atMs) ||
      former.winningPid === undefined ||
      former.winningPid === "none" ||
      !world.allNodesEverStarted.some((one) => one.isProcessRunning(former.winningPid as Pid));
    if (isJustified) world.recordCoverage("a clash is resolved again for a valid reason");
    else
      world.throwInvariantViolation(
        "a clash is resolved once",
        `${key}: at ${former.atMs.toFixed(1)} and ${atMs.toFixed(1)} ms`,
      );
  }
}
