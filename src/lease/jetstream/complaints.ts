import type { Clock } from "../../kernel/clock.ts";
import { WarningFilter } from "../../kernel/warning-filter.ts";
import { REFUSED_MS, TOLD_AGAIN_MS } from "./limits.ts";
import { isFull, NO_ANSWER, NOBODY, type Refusal, remedyFor } from "./remedies.ts";
import type { StreamPlan } from "./stream.ts";

/** Reports problems with the lease log to the operator, and suppresses repeats. */
export class Complaints {
  readonly #plan: StreamPlan;
  readonly #clock: Clock;
  readonly #tell: (message: string) => void;
  /** Warnings reported since the log was last usable. Without this, every retry of an unusable server would warn again. */
  readonly #told = new WarningFilter();
  /** When the stream began to reject all entries. */
  #refusedSinceMs: number | undefined;
  #refusalToldMs = Number.NEGATIVE_INFINITY;

  constructor(plan: StreamPlan, clock: Clock, tell: (message: string) => void) {
    this.#plan = plan;
    this.#clock = clock;
    this.#tell = tell;
  }

  warn(message: string): void {
    if (this.#told.allows(message)) this.#tell(message);
  }

  /** Called when the log is usable again. */
  usable(): void {
    this.#told.clear();
  }

  /** Called when the stream has accepted an entry. */
  taken(): void {
    this.#refusedSinceMs = undefined;
  }

  /** Called when the stream has rejected an entry. This is usually temporary, so it warns only after a grace period. */
  refused(refusal: Refusal): void {
    const nowMs = this.#clock.now().monotonicMs;
    this.#refusedSinceMs ??= nowMs;
    const isLeaderless = refusal.code === NOBODY || refusal === NO_ANSWER;
    const graceMs = isLeaderless ? REFUSED_MS.leaderless : REFUSED_MS.full;
    if (nowMs - this.#refusedSinceMs < graceMs || nowMs - this.#refusalToldMs < TOLD_AGAIN_MS) return;
    this.#refusalToldMs = nowMs;
    const what = isFull(refusal) ? "is full" : "accepts no messages";
    this.#tell(
      `The stream ${this.#plan.stream} ${what}, so strict names cannot be registered or kept: ${refusal.words}. ${remedyFor(refusal, this.#plan)}.`,
    );
  }
}
