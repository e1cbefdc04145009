import { AsyncResource } from "node:async_hooks";
import { monotonicMs, systemClock } from "./system.ts";

/** An account is heavy once its frames take 1 % of a window. A frame counts little, so that one garbage collection is not enough. */
const HEAVY = { windowMs: 500, usedMs: 5, maxFrameMs: 0.25 } as const;
/** All heavy connections together may start frames for this long in one turn. */
const SLICE_MS = 0.15;
/** If the lane is never empty for this long, its slices are too short for the load. It then stays closed for a while. */
const OVERLOAD = { afterMs: 50, closedMs: 1_000 } as const;

/**
 * Starts the frames of heavy accounts in short slices, between which the node reads and answers the other clients. It changes only
 * the order of the work: the node never idles while a frame waits here.
 */
export class SlowLane {
  /** The time of each account's frames, in this window and in the one before. */
  #usedMs = new Map<string, number>();
  #usedBeforeMs = new Map<string, number>();
  #windowEndsAtMs = 0;
  /** True if an account had frames in the last window and was not heavy. Otherwise there is no client to make room for. */
  #hasLightAccounts = false;
  readonly #waiting: (() => void)[] = [];
  /** Undefined while no slice is due. */
  #busySinceMs: number | undefined;
  #sliceEndsAtMs = 0;
  #closedUntilMs = 0;
  /** True if a frame has started outside the lane since the slice was planned. */
  #wasOvertaken = false;

  /** Counts a frame. */
  spend(account: string, ms: number, nowMs: number): void {
    this.#advance(nowMs);
    this.#usedMs.set(account, (this.#usedMs.get(account) ?? 0) + Math.min(ms, HEAVY.maxFrameMs));
    this.#wasOvertaken = true;
  }

  /** True if the account's next frame must wait for a slice. */
  holds(account: string, nowMs: number): boolean {
    this.#advance(nowMs);
    if (!this.#hasLightAccounts || nowMs < this.#sliceEndsAtMs || nowMs < this.#closedUntilMs) return false;
    return Math.max(this.#usedMs.get(account) ?? 0, this.#usedBeforeMs.get(account) ?? 0) >= HEAVY.usedMs;
  }

  /** Calls `proceed` in a later slice, in the order of these calls, and in the caller's async context. */
  add(proceed: () => void): void {
    // A slice serves several users. Their handlers must not see each other's `AsyncLocalStorage` values.
    const context = new AsyncResource("Rollcall");
    this.#waiting.push(() => context.runInAsyncScope(proceed));
    if (this.#busySinceMs !== undefined) return;
    this.#busySinceMs = monotonicMs();
    this.#plan();
  }

  #plan(): void {
    this.#wasOvertaken = false;
    systemClock().endOfTurn(() => {
      // That frame's reply is written later in this turn, and would wait for the slice.
      if (this.#wasOvertaken) systemClock().endOfTurn(() => this.#runSlice());
      else this.#runSlice();
    });
  }

  #runSlice(): void {
    const startMs = monotonicMs();
    if (startMs - (this.#busySinceMs ?? startMs) > OVERLOAD.afterMs)
      this.#closedUntilMs = startMs + OVERLOAD.closedMs;
    this.#sliceEndsAtMs = Math.max(startMs + SLICE_MS, this.#closedUntilMs);
    try {
      while (this.#waiting.length > 0 && monotonicMs() < this.#sliceEndsAtMs) this.#waiting.shift()?.();
    } finally {
      this.#sliceEndsAtMs = 0;
      if (this.#waiting.length > 0) this.#plan();
      else this.#busySinceMs = undefined;
    }
  }

  #advance(nowMs: number): void {
    if (nowMs < this.#windowEndsAtMs) return;
    this.#usedBeforeMs = nowMs < this.#windowEndsAtMs + HEAVY.windowMs ? this.#usedMs : new Map();
    this.#usedMs = new Map();
    this.#windowEndsAtMs = nowMs + HEAVY.windowMs;
    this.#hasLightAccounts = [...this.#usedBeforeMs.values()].some((ms) => ms < HEAVY.usedMs);
  }
}
