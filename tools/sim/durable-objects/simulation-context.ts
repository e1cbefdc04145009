import type { FullNodeCluster } from "../cluster/full-node-cluster.ts";
import type { ObjectTestPlan } from "./plan.ts";

/** The state that the checkers of one object simulation share. */
export interface ObjectSimulationContext {
  readonly cluster: FullNodeCluster;
  readonly plan: ObjectTestPlan;
  readonly coveragePoints: Set<string>;
  /** Whether the plan's only faults are graceful shutdowns and slightly slow links. */
  readonly hasOnlyGracefulFaults: boolean;
  /** Whether clock drift stays within the bound that leases assume. */
  readonly isClockDriftWithinBound: boolean;
  reportViolation(invariant: string, seen: string): void;
  recordEvent(source: string, what: string): void;
}
