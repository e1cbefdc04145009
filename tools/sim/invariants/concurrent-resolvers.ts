import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";

/** After this long, a resolver that has not answered may have timed out. */
const MIN_CONFLICT_RESOLVER_TIMEOUT_MS = 4_000;

/** After this long, a resolver's answer must be ignored, even on the node with the slowest clock. */
const MAX_CONFLICT_DECISION_AGE_MS = 5_800;

interface RunningConflictResolver {
  readonly node: SimNode;
  readonly contenders: readonly string[];
  readonly sinceMs: number;
}

/**
 * While a resolver runs, no other node resolves a clash with the same contenders. A verdict after the timeout is
 * ignored.
 */
export class ConcurrentConflictResolverChecker implements Invariant {
  readonly #cluster: SimulatedCluster;
  readonly #runningResolvers = new Map<string, RunningConflictResolver>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterUserVisibleEvent(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "resolved") {
      this.#onResolverFinished(node, this.#runningResolvers.get(input.clash), effects);
      this.#runningResolvers.delete(input.clash);
    }
    for (const effect of effects) {
      if (effect.kind !== "resolve") continue;
      const contenders = effect.details.contenders.map(({ pid, registeredAt }) => `${pid} ${registeredAt}`);
      for (const other of this.#runningResolvers.values())
        this.#checkResolverOverlap(effect.details.name, node, contenders, other);
      this.#runningResolvers.set(effect.clash, { node, contenders, sinceMs: this.#cluster.nowMs });
    }
  }

  /** Checks that a late verdict has no effect: the clash was already resolved without it. */
  #onResolverFinished(
    node: SimNode,
    running: RunningConflictResolver | undefined,
    effects: readonly NodeEffect[],
  ): void {
    const { faultPeriods, nowMs } = this.#cluster;
    if (running === undefined || nowMs - running.sinceMs < MAX_CONFLICT_DECISION_AGE_MS) return;
    // A paused node reads the verdict before it notices that the timeout has expired.
    if (faultPeriods.some(({ kind, untilMs }) => kind === "pause" && untilMs >= running.sinceMs)) return;
    this.#cluster.recordCoverage("a resolver answers too late");
    const visible = effects.find(({ kind }) => kind === "nameEvent" || kind === "exit" || kind === "notify");
    if (visible !== undefined)
      this.#cluster.failInvariant("a late verdict is ignored", `${visible.kind} on ${node.id}`);
  }

  #checkResolverOverlap(
    name: string,
    node: SimNode,
    contenders: readonly string[],
    other: RunningConflictResolver,
  ): void {
    const { nowMs } = this.#cluster;
    if (
      other.node === node ||
      !other.node.isAlive ||
      nowMs - other.sinceMs > MIN_CONFLICT_RESOLVER_TIMEOUT_MS
    )
      return;
    if (!contenders.some((one) => other.contenders.includes(one))) return;
    if (!this.#cluster.hadFaultDuring(other.sinceMs, nowMs))
      this.#cluster.failInvariant(
        "a contender is in one running resolver at a time",
        `${name}: ${other.node.id} and ${node.id}`,
      );
  }
}
