/** One reading of both clocks. Machines are given it; only the shell takes it. */
export interface Now {
  /** Milliseconds on a clock that never steps back. Says how long; means nothing on another node. */
  readonly monotonicMs: number;
  /** Milliseconds since 1970 by this machine's calendar, which may step either way. */
  readonly wallMs: number;
}

/** Withdraws a timer that has not fired. Harmless afterwards, and twice. */
export type Cancel = () => void;

/** The longest that a timer can be set for, in milliseconds: 24 days. */
export const LONGEST_MS = 2_147_483_647;

/** The only source of time in the project: the real one in the shell, a virtual one in tests. */
export interface Clock {
  now(): Now;
  /** `now().monotonicMs` at half the cost. Use it through `monotonicNow`. */
  readonly monotonicMs?: () => number;
  /** Runs once, `delayMs` from now at the earliest. Does not keep an OS process alive. */
  after(delayMs: number, run: () => void): Cancel;
  /** Runs once, after what is already waiting in this turn of the event loop. */
  endOfTurn(run: () => void): void;
}

/** Reads the monotonic clock without reading the wall clock. */
export function monotonicNow(clock: Clock): number {
  return clock.monotonicMs === undefined ? clock.now().monotonicMs : clock.monotonicMs();
}

/** Resolves after so long, or as soon as the signal aborts. */
export function pause(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      cancel();
      signal?.removeEventListener("abort", done);
      resolve();
    };
    const cancel = clock.after(ms, done);
    signal?.addEventListener("abort", done, { once: true });
    if (signal?.aborted === true) done();
  });
}

/** Resolves when the work is over, whatever comes of it, or when it has taken so long. */
export function within(clock: Clock, ms: number, work: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    const done = (): void => {
      cancel();
      resolve();
    };
    const cancel = clock.after(ms, done);
    work.then(done, done);
  });
}
