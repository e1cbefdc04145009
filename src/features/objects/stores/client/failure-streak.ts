import { isDamage } from "../damage.ts";
import type { StoreResult } from "./send-to-store.ts";

/** Counts the requests of one kind that have failed since the store last answered one. */
export class FailureStreak {
  times = 0;
  last: unknown;
  /** When the last one failed, on the monotonic clock. */
  atMs = 0;

  record(result: StoreResult<unknown>, nowMs: number): void {
    if ("answer" in result || isDamage(result.failure)) this.clear();
    else {
      this.times += 1;
      this.last = result.failure;
      this.atMs = nowMs;
    }
  }

  clear(): void {
    this.times = 0;
    this.last = undefined;
  }
}
