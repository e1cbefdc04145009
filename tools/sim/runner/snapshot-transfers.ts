import type { NodeInput } from "../../../src/machine/types.ts";
import { LOG_SIZES, MESSAGES_PER_REPLY } from "../../../src/replication/limits.ts";
import type { InvariantChecker } from "../checking/invariant-checker.ts";
import type { TestPlan } from "../plans/plan.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import type { SimulatedNode } from "../state-machine/node.ts";

/** The time for what follows a snapshot: the request for the next one, or the clashes that it reveals. */
const QUIET_AFTER_SNAPSHOT_MS = 10_000;

/** A table that has changed during its snapshot may need a second one. */
const SNAPSHOTS_PER_TABLE = 2;

/** Delays the final checks while snapshots arrive. With the tiny messages of some plans, one takes hundreds of round trips. */
export class SnapshotTransfers implements InvariantChecker {
  #partsReceived = 0;

  afterStateTransition(_node: SimulatedNode, input: NodeInput): void {
    if (input.kind === "frame" && input.messages.some(({ kind }) => kind === "snapshot"))
      this.#partsReceived += 1;
  }

  /** Runs until `dueMs`, and on while snapshots arrive. The plan limits that time, so an endless transfer still fails. */
  runUntilQuiet({ clock, plan }: SimulatedCluster, dueMs: number): void {
    const limitMs = dueMs + maxTransferMs(plan);
    let untilMs = dueMs - QUIET_AFTER_SNAPSHOT_MS;
    clock.runUntil(untilMs);
    do {
      this.#partsReceived = 0;
      untilMs = Math.min(untilMs + QUIET_AFTER_SNAPSHOT_MS, limitMs);
      clock.runUntil(untilMs);
    } while (this.#partsReceived > 0 && untilMs < limitMs);
  }
}

/** How long the plan's large tables may take, at one batch for each round trip. */
function maxTransferMs({ delayMs, logSizes = LOG_SIZES, operations, turnMs }: TestPlan): number {
  const entries = operations.reduce((sum, each) => sum + (each.kind === "crowd" ? each.groups : 0), 0);
  const batches = Math.floor(entries / (logSizes.operationsPerMessage * MESSAGES_PER_REPLY));
  return SNAPSHOTS_PER_TABLE * batches * 2 * (delayMs[1] + turnMs[1]);
}
