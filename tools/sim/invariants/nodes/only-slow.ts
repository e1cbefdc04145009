import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import { MAX_CLOCK_STEP_MS } from "../../../../src/monitor/limits.ts";
import {
  detectionMs,
  explainsSuspicion,
  longestJobMs,
  MAX_JOB_MS,
  settleMs,
} from "../../checking/busy-bounds.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import {
  INVARIANT_MEETS,
  INVARIANT_NOT_DOWN,
  INVARIANT_NOT_SUSPECTED,
  INVARIANT_NOTICED,
  INVARIANT_SETTLES,
} from "../../liveness/invariants.ts";
import { longestLossMs } from "../../plans/plan-predicates.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

/** The bounds of an `isOnlySlow` plan. Its requests are cancelled only when they have exceeded theirs. */
export class OnlySlowChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  /** The node that is killed or frozen. */
  readonly #gone: { readonly node: number; readonly atMs: number } | undefined;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    const { faults } = world.plan;
    const withinMs = settleMs(longestJobMs(faults), longestLossMs(world.plan));
    for (const { atMs, kind } of faults)
      if (kind === "restart") world.clock.after(atMs + withinMs, () => this.#checkAllHaveMet());
    const gone = faults.find((fault) => fault.kind === "crash" || fault.kind === "pause");
    this.#gone = gone;
    if (gone === undefined) return;
    const how = gone.kind === "crash" ? "kill" : "freeze";
    world.clock.after(gone.atMs + detectionMs(how, longestJobMs(faults), longestLossMs(world.plan)), () => {
      const peer = world.allNodesEverStarted[gone.node];
      if (peer === undefined || (peer.isAlive && !peer.isPaused)) return;
      for (const node of world.runningNodes)
        if (node !== peer && node.stateMachine.isUp(peer.id))
          world.throwInvariantViolation(INVARIANT_NOTICED, `${peer.id} is up on ${node.id} after a ${how}`);
    });
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    const world = this.#cluster;
    if (!this.#isHealthy(node)) return;
    if (input.kind === "abandon")
      world.throwInvariantViolation(INVARIANT_SETTLES, `request ${input.request} of ${node.id}`);
    for (const effect of effects) {
      if (effect.kind !== "nodeEvent") continue;
      const { event } = effect;
      if (event.kind !== "down" && event.kind !== "suspect") continue;
      const peer = world.nodeById(event.node.id);
      if (peer === undefined || !this.#isHealthy(peer)) continue;
      const seen = `${peer.id} by ${node.id}`;
      if (event.kind === "down") world.throwInvariantViolation(INVARIANT_NOT_DOWN, seen);
      if (!this.#maySuspect(node, peer)) world.throwInvariantViolation(INVARIANT_NOT_SUSPECTED, seen);
    }
  }

  #checkAllHaveMet(): void {
    const nodes = this.#cluster.runningNodes;
    for (const node of nodes) {
      const stranger = nodes.find((peer) => peer !== node && !node.stateMachine.isUp(peer.id));
      if (stranger !== undefined)
        this.#cluster.throwInvariantViolation(INVARIANT_MEETS, `${stranger.id} is not up on ${node.id}`);
    }
  }

  #isHealthy({ nodeIndex }: SimulatedNode): boolean {
    return nodeIndex !== this.#gone?.node || this.#cluster.nowMs < this.#gone.atMs;
  }

  #maySuspect(observer: SimulatedNode, { nodeIndex }: SimulatedNode): boolean {
    const { nowMs, plan } = this.#cluster;
    // A heartbeat can wait unread behind a job of the observer that is too short to count as a stall.
    const ownJobs = plan.faults.filter((fault) => "node" in fault && fault.node === observer.nodeIndex);
    const unreadMs = Math.min(longestJobMs(ownJobs), MAX_CLOCK_STEP_MS);
    const jitterMs = plan.delayMs[1] + plan.turnMs[1] + unreadMs;
    const lagMs = 2 * longestJobMs(plan.faults);
    return plan.faults.some((fault) => {
      const explains = (cause: "job" | "loss", gapMs: number) =>
        explainsSuspicion(cause, gapMs + jitterMs, nowMs - fault.atMs, lagMs);
      if (fault.kind === "busy")
        return fault.node === nodeIndex && (fault.jobMs > MAX_JOB_MS || explains("job", fault.jobMs));
      return fault.kind === "deaf" && fault.from === nodeIndex && explains("loss", fault.forMs);
    });
  }
}
