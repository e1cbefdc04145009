import type { Pid } from "../ids.ts";

/** What the node of a lease knows about it, besides its holder. */
export interface LeaseFigures {
  /** By the monotonic clock of that node. */
  readonly heldMs: number;
  /** Set if the lease is a permit of a caller with `take: "all"`. */
  readonly writer: { readonly pid: Pid; readonly isWaiting: boolean } | undefined;
}

/** What the callers of a lock ask for. */
export interface Demand {
  waiting: number;
  /** The largest `permits` of the callers that hold or wait, or 0 if none has set it. */
  permits: number;
}

/** The figures of a listing. Nodes of 0.10.0 report none. */
export interface LockFigures {
  /** By strict name. */
  readonly leases: ReadonlyMap<string, LeaseFigures>;
  /** By the name of the lock. */
  readonly demand: ReadonlyMap<string, Demand>;
  /** False if some node has not reported its callers. */
  readonly isComplete: boolean;
}
