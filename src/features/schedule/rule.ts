import type { Progress } from "./record.ts";
import { latestTick, type Ticks, tryTick } from "./ticks.ts";

/** What the holder of a schedule does next. `nextMs` is null if no tick is left. */
export type Step =
  | { readonly kind: "run"; readonly dueMs: number }
  | { readonly kind: "retry"; readonly dueMs: number; readonly nextMs: number | null }
  | { readonly kind: "wait"; readonly nextMs: number | null };

/**
 * Decides which tick is due: an interrupted one, or else the latest that has passed, or else one that has failed.
 *
 * @throws the error of `ticks`
 */
export function nextStep({ handledMs, last }: Progress, ticks: Ticks, nowMs: number): Step {
  if (last?.status === "running") return { kind: "run", dueMs: last.dueMs };
  const nextMs = ticks(handledMs);
  if (nextMs !== null && nextMs <= nowMs) return { kind: "run", dueMs: latestTick(ticks, nextMs, nowMs) };
  return last?.status === "failed" ? { kind: "retry", dueMs: last.dueMs, nextMs } : { kind: "wait", nextMs };
}

/**
 * Returns the progress from which a new holder continues, which is `found` itself unless `when` is new.
 *
 * A new `when` has no past. Its ticks count from when this node got it, or from the first tick that the former one missed.
 * Otherwise moving a nightly job from 02:00 to 03:00 at noon would run it a second time that day.
 *
 * @param sinceMs when this node called `schedule`
 */
export function takeOver(found: Progress | undefined, ticks: Ticks, sinceMs: number): Progress {
  if (found === undefined) return handledUntil(sinceMs, ticks, null);
  const { handledMs, last, nextMs } = found;
  const ownNextMs = tryTick(ticks, handledMs);
  if (ownNextMs === nextMs || ownNextMs === undefined) return found;
  const fromMs = nextMs === null ? sinceMs : Math.min(sinceMs, nextMs - 1);
  return handledUntil(Math.max(handledMs, fromMs), ticks, last);
}

export function beginRun({ handledMs }: Progress, ticks: Ticks, dueMs: number, nowMs: number): Progress {
  return handledUntil(Math.max(handledMs, dueMs), ticks, { dueMs, startedMs: nowMs, status: "running" });
}

export function endRun(progress: Progress, status: "failed" | "done"): Progress {
  return { ...progress, last: progress.last && { ...progress.last, status } };
}

function handledUntil(handledMs: number, ticks: Ticks, last: Progress["last"]): Progress {
  const nextMs = tryTick(ticks, handledMs);
  // An unknown tick counts as the earliest possible one, so that `takeOver` skips none.
  return { handledMs, nextMs: nextMs === undefined ? handledMs + 1 : nextMs, last };
}
