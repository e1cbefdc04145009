import type { ObjectStore } from "../objects/store.ts";

/**
 * The ticks of a schedule. With `everyMs`, a whole number from 1, they are its multiples on the wall clock, counted from 1970 in UTC.
 *
 * Otherwise `nextRun` returns the first tick that is later than `after`, or `null` if there is none, as croner's `Cron` does. It is
 * also asked about past times. If it fails, the error is logged, and it is asked again.
 */
export type ScheduleTimes = { readonly everyMs: number } | { nextRun(after: Date): Date | null };

/** The argument of a scheduled job. */
export interface ScheduleTick {
  /** The tick that this run is for. A retry or restart gets the same one, so it can serve as an idempotency key. */
  readonly dueAt: Date;
  /**
   * Aborts when the lease is lost, when the node stops, and up to half a second before a drain's deadline. Stop working then. The
   * run counts as interrupted even if it returns normally, and starts again.
   */
  readonly signal: AbortSignal;
  /** The fencing token of the schedule's lease. It grows when the schedule moves, and not with each run. */
  readonly token: bigint;
}

/** The options of `node.schedule`. */
export interface ScheduleOptions {
  /** Records which tick ran last. All nodes must use the same store, which objects may use too. */
  readonly store: ObjectStore;
  /** Closes this node's schedule of the same name, instead of throwing. Use it for hot reload. Default: false. */
  readonly replace?: boolean | undefined;
}

/** The latest run of a schedule. */
export interface ScheduleRun {
  readonly dueAt: Date;
  /** When its latest attempt began, on the clock of the node that ran it. */
  readonly startedAt: Date;
  /** `running` includes an interrupted run that has yet to start again. `failed` is retried until the next tick is due. */
  readonly status: "running" | "failed" | "done";
}

/** One node's part in a schedule. Disposing it is the same as `close()`. */
export interface Schedule extends AsyncDisposable {
  /**
   * The latest run on any node. Undefined before the first one, and until some node has read the store. A node that is cut off from
   * the others shows the latest that it has heard of.
   */
  readonly lastRun: ScheduleRun | undefined;
  /** The next tick in the future. Undefined if there is none, or after `close()`. */
  readonly nextDueAt: Date | undefined;
  /**
   * Withdraws this node, so that another one continues. Resolves when a run on this node has finished, so the job itself must not
   * await it. Idempotent, and never rejects.
   */
  close(): Promise<void>;
}
