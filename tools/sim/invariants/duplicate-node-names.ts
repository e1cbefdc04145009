import { DuplicateNodeError } from "../../../src/kernel/errors.ts";
import { nameOfNode } from "../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import { DEFAULT_TIMES } from "../../../src/monitor/settings.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { FaultPeriod, SimulatedCluster } from "../machine/world.ts";
import { MAX_FAULT_DETECTION_TIME_MS, rediscoveryDeadlineMs } from "../time-bounds.ts";

/** How far a node's estimate of its own downtime may be off. */
const DOWNTIME_TOLERANCE_MS = 1_000;

/**
 * If two nodes have the same name, the older one stays. The exception is an older node that was unreachable long enough
 * to be declared down: it shuts down if its replacement is still running.
 */
export class NodeNamesAreUnique implements Invariant {
  readonly #world: SimulatedCluster;
  #failure: string | undefined;

  constructor(world: SimulatedCluster) {
    this.#world = world;
  }

  afterVisibleStep(node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "fatal" || !(effect.error instanceof DuplicateNodeError)) continue;
      const other = this.#world.nodeOf(effect.error.other);
      if (other === undefined || nameOfNode(other.id) !== nameOfNode(node.id))
        this.#world.failInvariant(
          "a duplicate node error names a node of the same name",
          `${node.id} for ${effect.error.other}`,
        );
      this.#checkShutdown(node, other);
    }
  }

  atQuiescence(): void {
    if (this.#failure !== undefined)
      this.#world.failInvariant("a returning node is rediscovered quickly", this.#failure);
    const names = new Map<string, SimNode>();
    for (const node of this.#world.presentNodes) {
      const name = nameOfNode(node.id);
      const other = names.get(name);
      if (other !== undefined)
        this.#world.failInvariant("node names are unique", `${other.id} and ${node.id}`);
      names.set(name, node);
    }
  }

  #checkShutdown(node: SimNode, other: SimNode): void {
    const isEarlier = node.id < other.id;
    const outage = this.#lastOutage(isEarlier ? node : other);
    const outageMs = outage === undefined ? 0 : outage.untilMs - outage.fromMs;
    const seen = `${node.id} for ${other.id}, after ${outageMs} ms`;
    if (isEarlier) {
      if (outageMs < DEFAULT_TIMES.deadAfterMs - DOWNTIME_TOLERANCE_MS)
        this.#world.failInvariant("a briefly absent node keeps its node name", seen);
      if (outage !== undefined && (other.endedAtMs ?? Number.POSITIVE_INFINITY) < outage.untilMs)
        this.#world.failInvariant("no node yields to a dead replacement", seen);
      this.#world.recordCoverage("a long-absent node yields to its replacement");
    } else {
      if (outageMs > DEFAULT_TIMES.deadAfterMs + DOWNTIME_TOLERANCE_MS)
        this.#world.failInvariant("a long-absent node yields to its replacement", seen);
      this.#world.recordCoverage("a replacement node shuts down when the original returns");
      this.#expectRediscovery(other);
    }
  }

  /**
   * Peers that replaced this node with its duplicate must find it again at once, without waiting a second for its next
   * heartbeat.
   */
  #expectRediscovery(node: SimNode): void {
    const { clock, plan } = this.#world;
    const begunMs = this.#world.nowMs;
    const withinMs = rediscoveryDeadlineMs(plan);
    clock.after(withinMs, () => {
      for (const other of this.#world.presentNodes) {
        if (
          other === node ||
          this.#world.wasDisturbed(begunMs - MAX_FAULT_DETECTION_TIME_MS, begunMs + withinMs, [
            other.nodeIndex,
          ])
        )
          continue;
        if (node.isAlive && !other.stateMachine.isUp(node.id))
          this.#failure ??= `${node.id} on ${other.id}, ${withinMs} ms after its duplicate shut down`;
      }
    });
  }

  /** Returns the node's most recent disconnect or pause. */
  #lastOutage({ nodeIndex }: SimNode): FaultPeriod | undefined {
    return this.#world.disturbances.findLast(
      ({ kind, nodeIndexes }) =>
        (kind === "disconnect" || kind === "pause") && nodeIndexes?.includes(nodeIndex),
    );
  }
}
