import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";

/**
 * The time allowed to detect a crash: two probes at the longest interval, the disconnect grace period, and the
 * announcement.
 */
const CRASH_DETECTION_DEADLINE_MS = 3_000;

/** A crash counts as isolated if no other fault occurred for this long before it. */
const FAULT_FREE_BEFORE_CRASH_MS = 3_000;

/** The other nodes quickly detect an isolated crash, however many nodes crashed earlier. */
export class CrashDetectionChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  #failureMessage: string | undefined;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    for (const { atMs, kind, ...fault } of world.plan.faults)
      if (kind === "crash" && "node" in fault)
        world.clock.after(atMs + CRASH_DETECTION_DEADLINE_MS, () =>
          this.#checkCrashDetected(fault.node, atMs),
        );
  }

  checkAtEndOfRun(): void {
    if (this.#failureMessage !== undefined)
      this.#cluster.throwInvariantViolation("an isolated crash is detected quickly", this.#failureMessage);
  }

  #checkCrashDetected(nodeIndex: number, atMs: number): void {
    const world: SimulatedCluster = this.#cluster;
    const crashed = world.allNodesEverStarted.find(
      (node) => node.nodeIndex === nodeIndex && node.exitedAtMs === atMs,
    );
    if (crashed === undefined || crashed.startedAtMs > atMs - FAULT_FREE_BEFORE_CRASH_MS) return;
    const recentFaults = world.faultPeriods.filter(
      ({ untilMs }) => untilMs >= atMs - FAULT_FREE_BEFORE_CRASH_MS,
    );
    if (recentFaults.length > 1) return;
    world.recordCoverage("a node crashes with no other fault active");
    for (const node of world.runningNodes) {
      if (node.startedAtMs > atMs - FAULT_FREE_BEFORE_CRASH_MS || !node.stateMachine.isUp(crashed.id))
        continue;
      this.#failureMessage ??= `${crashed.id} is up on ${node.id}`;
    }
  }
}
