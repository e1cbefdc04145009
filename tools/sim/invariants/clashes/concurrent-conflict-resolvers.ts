import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** After this long, a resolver that has not answered may have timed out. */
const MIN_RESOLVER_TIMEOUT_MS = 4_000;

/** After this long, a resolver's answer must be ignored, even on the node with the slowest clock. */
const MAX_RESOLVER_TIMEOUT_MS = 5_800;

interface RunningConflictResolver {
  readonly node: SimulatedNode;
  readonly conflictingPids: readonly string[];
  readonly startedAtMs: number;
}

/**
 * While a resolver runs, no other node resolves a clash with the same contenders. A verdict after the timeout is
 * ignored.
 */
export class ResolverOverlapChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #runningResolvers = new Map<string, RunningConflictResolver>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "resolved") {
      this.#onResolverFinished(node, this.#runningResolvers.get(input.clash), effects);
      this.#runningResolvers.delete(input.clash);
    }
    for (const effect of effects) {
      if (effect.kind !== "resolve") continue;
      const conflictingPids = effect.details.contenders.map(
        ({ pid, registeredAt }) => `${pid} ${registeredAt}`,
      );
      for (const other of this.#runningResolvers.values())
        this.#checkNoOtherResolverRuns(effect.details.name, node, conflictingPids, other);
      this.#runningResolvers.set(effect.clash, { node, conflictingPids, startedAtMs: this.#cluster.nowMs });
    }
  }

  /** Checks that a late verdict has no effect: the clash was already resolved without it. */
  #onResolverFinished(
    node: SimulatedNode,
    running: RunningConflictResolver | undefined,
    effects: readonly NodeEffect[],
  ): void {
    const { faultPeriods, nowMs } = this.#cluster;
    if (running === undefined || nowMs - running.startedAtMs < MAX_RESOLVER_TIMEOUT_MS) return;
    // A paused or busy node reads the verdict before it notices that the timeout has expired.
    if (
      faultPeriods.some(
        ({ kind, untilMs }) => (kind === "pause" || kind === "busy") && untilMs >= running.startedAtMs,
      )
    )
      return;
    this.#cluster.recordCoverage("a resolver answers too late");
    const visible = effects.find(({ kind }) => kind === "nameEvent" || kind === "exit" || kind === "notify");
    if (visible !== undefined)
      this.#cluster.throwInvariantViolation("a late verdict is ignored", `${visible.kind} on ${node.id}`);
  }

  #checkNoOtherResolverRuns(
    name: string,
    node: SimulatedNode,
    contenders: readonly string[],
    other: RunningConflictResolver,
  ): void {
    const { nowMs } = this.#cluster;
    if (other.node === node || !other.node.isAlive || nowMs - other.startedAtMs > MIN_RESOLVER_TIMEOUT_MS)
      return;
    if (!contenders.some((one) => other.conflictingPids.includes(one))) return;
    if (!this.#cluster.hadFaultInTimeRange(other.startedAtMs, nowMs))
      this.#cluster.throwInvariantViolation(
        "a contender is in one running resolver at a time",
        `${name}: ${other.node.id} and ${node.id}`,
      );
  }
}
