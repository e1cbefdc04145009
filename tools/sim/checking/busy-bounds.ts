/** What busy nodes and silent losses may cost, with default settings. */

export const MAX_JOB_MS = 2_500;
export const LOSS_RANGE_MS = [200, 2_000] as const;
/** Silence reaches `suspectAfterMs` if a longer job delays one heartbeat, or if a longer loss also drops the requests for one. */
const MAX_UNSUSPECTED_MS = { job: 1_900, loss: 1_700 } as const;
const MAX_HEARTBEAT_MS = 1_100;
/** The most jobs that an operation may wait for. */
export const JOBS_PER_OPERATION = 20;
const JOBS_PER_DETECTION = 8;
export const DETECTION_MS = { kill: 3_000, freeze: 10_000 } as const;

/** How long an operation may take. */
export function settleMs(jobMs: number, lossMs: number): number {
  return 15_000 + lossMs + JOBS_PER_OPERATION * jobMs;
}

export function detectionMs(how: keyof typeof DETECTION_MS, jobMs: number, lossMs: number): number {
  return DETECTION_MS[how] + lossMs + JOBS_PER_DETECTION * jobMs;
}

/** Whether a first job or a loss of `gapMs`, which began `agoMs` ago, explains a suspicion that is reported `lagMs` late. */
export function explainsSuspicion(
  cause: "job" | "loss",
  gapMs: number,
  agoMs: number,
  lagMs: number,
): boolean {
  return gapMs > MAX_UNSUSPECTED_MS[cause] && agoMs >= 0 && agoMs <= gapMs + MAX_HEARTBEAT_MS + lagMs;
}

export function longestJobMs(faults: readonly { readonly kind: string; readonly jobMs?: number }[]): number {
  return Math.max(0, ...faults.map(({ jobMs = 0 }) => jobMs));
}
