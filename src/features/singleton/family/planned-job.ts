import { BACKOFF_MS, LOCAL_ATTEMPTS, STABLE_RUN_MS } from "../backoff.ts";
import type { PlannedHost } from "./planned-host.ts";

/** A move for balance that takes longer no longer holds up the next one. */
export const MOVE_MS = 30_000;

export interface CandidateView {
  readonly host: string;
  readonly phase: "waiting" | "starting" | "running" | "stopping" | "failed" | "leaving";
  /** How often the job has failed in a row, on any host. */
  readonly failures: number;
  /** True if it offers a handover state. */
  readonly hands?: boolean;
  /** True if it only keeps that state, and takes up no room. Its phase is `leaving`. */
  readonly keeps?: boolean;
}

/** A key that does not simply run on its owner yet. */
export interface Unsettled {
  sinceMs: number;
  /** Set during a move for balance, or after a relapse. */
  movesFrom?: PlannedHost | undefined;
  /** The host whose `add` is not confirmed yet. */
  adding?: string | undefined;
  /** The same for `keep`. */
  keeping?: string | undefined;
  readonly orderedAtMs: Map<string, number>;
  releasedAtMs?: number;
  failures: number;
  failedAtMs: number;
  failedOn: readonly PlannedHost[];
  /** Set while the owner's candidate backs off. A relapse is the third failure within `RELAPSE_MS` on that host. */
  failure?: "isolated" | "relapse" | undefined;
  hasRelapsed?: boolean;
  runsSinceMs?: number | undefined;
  /** True if the key does not count as load, because it keeps failing or hangs in a `start` that follows no handover. */
  isStuck: boolean;
}

/** Records how the job fares on its owner. */
export function track(
  key: string,
  job: Unsettled,
  owner: PlannedHost,
  own: CandidateView | undefined,
  nowMs: number,
): void {
  job.runsSinceMs = own?.phase === "running" ? (job.runsSinceMs ?? nowMs) : undefined;
  if (own?.phase !== "failed") job.failure = undefined;
  else if (job.failure === undefined || own.failures !== job.failures) {
    job.failure = owner.failures.record(key, nowMs) ? "relapse" : "isolated";
    job.failures = own.failures;
    job.failedAtMs = nowMs;
  }
  const isOverdue = nowMs - job.sinceMs >= MOVE_MS;
  const isSlow = own?.phase === "starting" && isOverdue;
  // A job that was handed over stays load, or further jobs would follow it and then have to move back.
  job.isStuck = job.failures >= LOCAL_ATTEMPTS || (isSlow && job.releasedAtMs === undefined);
  if (!isSlow) owner.slowStarts.delete(key);
  if (own?.phase === "running" || job.isStuck || isOverdue) job.movesFrom = undefined;
  if (!owner.arrivals.has(key)) return;
  if (job.failures >= LOCAL_ATTEMPTS) owner.avoid(nowMs);
  else if (isSlow) owner.awaitStart(key, job.sinceMs, nowMs);
  else if (own?.phase === "failed") {
    // No further job follows until this one has been retried.
    owner.avoidUntilMs = Math.max(owner.avoidUntilMs, nowMs + 2 * BACKOFF_MS.first);
    owner.arrivedAtMs = nowMs;
  }
}

/** True if the job runs well after a relapse. It is unsettled only to remember where it failed, and may move for balance. */
export function hasRecovered({ hasRelapsed, runsSinceMs }: Unsettled, nowMs: number): boolean {
  return hasRelapsed === true && runsSinceMs !== undefined && nowMs - runsSinceMs >= STABLE_RUN_MS;
}

export function newUnsettled(sinceMs: number): Unsettled {
  return { sinceMs, orderedAtMs: new Map(), failures: 0, failedAtMs: 0, failedOn: [], isStuck: false };
}

export function holds({ phase }: CandidateView): boolean {
  return phase === "starting" || phase === "running";
}
