import { DuplicateNodeError } from "../../../../src/kernel/errors/errors.ts";
import { nameOfNode } from "../../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import { DEFAULT_TIMES } from "../../../../src/monitor/settings.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { MAX_FAILURE_DETECTION_MS, maxTimeToRediscoverNodeMs } from "../../checking/time-bounds.ts";
import type { FaultPeriod, SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** How far a node's estimate of its own downtime may be off. */
const MAX_DOWNTIME_ESTIMATE_ERROR_MS = 1_000;

/**
 * If two nodes have the same name, the older one stays. The exception is an older node that was unreachable long enough
 * to be declared down: it shuts down if its replacement is still running.
 */
export class DuplicateNodeNameChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  #failureMessage: string | undefined;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "fatal" || !(effect.error instanceof DuplicateNodeError)) continue;
      const other = this.#cluster.nodeById(effect.error.other);
      if (other === undefined || nameOfNode(other.id) !== nameOfNode(node.id))
        this.#cluster.throwInvariantViolation(
          "a duplicate node error names a node of the same name",
          `${node.id} for ${effect.error.other}`,
        );
      this.#checkWhichDuplicateShutDown(node, other);
    }
  }

  checkAtEndOfRun(): void {
    if (this.#failureMessage !== undefined)
      this.#cluster.throwInvariantViolation("a returning node is rediscovered quickly", this.#failureMessage);
    const names = new Map<string, SimulatedNode>();
    for (const node of this.#cluster.runningNodes) {
      const name = nameOfNode(node.id);
      const other = names.get(name);
      if (other !== undefined)
        this.#cluster.throwInvariantViolation("node names are unique", `${other.id} and ${node.id}`);
      names.set(name, node);
    }
  }

  #checkWhichDuplicateShutDown(node: SimulatedNode, other: SimulatedNode): void {
    const isEarlier = node.id < other.id;
    const outage = this.#lastOutageOfNode(isEarlier ? node : other);
    const outageMs = outage === undefined ? 0 : outage.untilMs - outage.fromMs;
    const seen = `${node.id} for ${other.id}, after ${outageMs} ms`;
    if (isEarlier) {
      if (outageMs < DEFAULT_TIMES.deadAfterMs - MAX_DOWNTIME_ESTIMATE_ERROR_MS)
        this.#cluster.throwInvariantViolation("a briefly absent node keeps its node name", seen);
      if (outage !== undefined && (other.exitedAtMs ?? Number.POSITIVE_INFINITY) < outage.untilMs)
        this.#cluster.throwInvariantViolation("no node yields to a dead replacement", seen);
      this.#cluster.recordCoverage("a long-absent node yields to its replacement");
    } else {
      if (outageMs > DEFAULT_TIMES.deadAfterMs + MAX_DOWNTIME_ESTIMATE_ERROR_MS)
        this.#cluster.throwInvariantViolation("a long-absent node yields to its replacement", seen);
      this.#cluster.recordCoverage("a replacement node shuts down when the original returns");
      this.#expectPeersToRediscoverNode(other);
    }
  }

  /**
   * Peers that replaced this node with its duplicate must find it again at once, without waiting a second for its next
   * heartbeat.
   */
  #expectPeersToRediscoverNode(node: SimulatedNode): void {
    const { clock, plan } = this.#cluster;
    const begunMs = this.#cluster.nowMs;
    const withinMs = maxTimeToRediscoverNodeMs(plan);
    clock.after(withinMs, () => {
      for (const other of this.#cluster.runningNodes) {
        if (
          other === node ||
          this.#cluster.hadFaultInTimeRange(begunMs - MAX_FAILURE_DETECTION_MS, begunMs + withinMs, [
            other.nodeIndex,
          ])
        )
          continue;
        if (node.isAlive && !other.stateMachine.isUp(node.id))
          this.#failureMessage ??= `${node.id} on ${other.id}, ${withinMs} ms after its duplicate shut down`;
      }
    });
  }

  /** Returns the node's most recent disconnect or pause. */
  #lastOutageOfNode({ nodeIndex }: SimulatedNode): FaultPeriod | undefined {
    return this.#cluster.faultPeriods.findLast(
      ({ kind, affectedNodeIndexes }) =>
        (kind === "disconnect" || kind === "pause") && affectedNodeIndexes?.includes(nodeIndex),
    );
  }
}
