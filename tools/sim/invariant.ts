import type { Stamp } from "../../src/kernel/hlc.ts";
import type { NodeEffect, NodeInput } from "../../src/machine/types.ts";
import type { SimNode } from "./machine/node.ts";

/** A property that is checked while the simulation runs. It reports a violation by calling `SimulatedCluster.failInvariant`. */
export interface Invariant {
  /** Called after each step of a node's state machine. */
  afterStateTransition?(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void;
  /**
   * Called only after steps that an application could observe: it made a request, or it received a reply or an event.
   * Few steps qualify, so this hook costs a tenth of `afterStateTransition`.
   */
  afterUserVisibleEvent?(node: SimNode, input: NodeInput, effects: readonly NodeEffect[]): void;
  /** Called after the node has applied the effects of a step. */
  afterSideEffectsApplied?(node: SimNode, input: NodeInput): void;
  /** Called when a node sends a frame, with the frame's timestamp. */
  afterSend?(node: SimNode, stamp: Stamp): void;
  /** Called once at the end of the run, long after the last fault. */
  checkAtEndOfRun?(): void;
}
