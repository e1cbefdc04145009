import type { SimulatedCluster } from "../../../src/testing/simulated-cluster.ts";
import type { ObjectPlan } from "./plan.ts";

/** What the checks of one run share. */
export interface RunContext {
  readonly nodes: SimulatedCluster;
  readonly plan: ObjectPlan;
  readonly marks: Set<string>;
  /** Whether nodes only come and go in good order. */
  readonly isGentle: boolean;
  /** Whether clock rates stay within the bound of leases. */
  readonly hasSoundClocks: boolean;
  fail(invariant: string, seen: string): void;
  see(who: string, what: string): void;
}

export function stackOf(error: unknown): string {
  return error instanceof Error ? (error.stack ?? error.message) : String(error);
}
