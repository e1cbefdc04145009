import type { Stamp } from "../../../src/kernel/time/hybrid-logical-clock.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { SimulatedNode } from "../state-machine/node.ts";

/** A property that is checked while the simulation runs. It reports a violation by calling `SimulatedCluster.throwInvariantViolation`. */
export interface InvariantChecker {
  /** Called after each step of a node's state machine. */
  afterStateTransition?(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void;
  /**
   * Called only after steps that an application could observe: it made a request, or it received a reply or an event.
   * Few steps qualify, so this hook costs a tenth of `afterStateTransition`.
   */
  checkAfterRequestOrEvent?(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void;
  /** Called after the node has applied the effects of a step. */
  afterSideEffectsApplied?(node: SimulatedNode, input: NodeInput): void;
  /** Called when a node sends a frame, with the frame's timestamp. */
  afterMessageSent?(node: SimulatedNode, stamp: Stamp): void;
  /** Called once at the end of the run, long after the last fault. */
  checkAtEndOfRun?(): void;
}
