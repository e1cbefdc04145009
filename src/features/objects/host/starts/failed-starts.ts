import { evictOldest } from "../../../../kernel/collections/evict-oldest.ts";
import { exponentialBackoff } from "../../../../kernel/random.ts";
import { type Clock, monotonicNow } from "../../../../kernel/time/clock.ts";
import { type FailingObject, MAX_FAILING, reasonOf } from "../../host-report.ts";
import { keyOfText } from "../../shards.ts";
import { isDamage } from "../../stores/damage.ts";

/** Backoff after a failed start. Calls are refused meanwhile, so that the failing code does not run for every call. */
const BACKOFF_MS = { first: 100, last: 30_000 } as const;
/**
 * One-way messages wait for the next start until this many in a row have failed, after 0.7 s of backoff. More retries would lengthen
 * the backoff that refuses calls, keep a place in `maxObjects`, and hold up the last host when it closes.
 */
const MAX_STARTS_FOR_SENDS = 4;
/** Maximum number of objects whose failed starts are counted. */
const MAX_FAILURES = 10_000;
/** Maximum number of error objects kept. An error may reference a whole state, so older failures keep only a truncated message. */
const MAX_CAUSES = 100;
/** How long a failure stays in host reports after its backoff has ended. */
const REPORT_MS = 300_000;

interface Failure {
  readonly reason: string;
  readonly untilMs: number;
  readonly times: number;
  /** How many of these failures caused a backoff. */
  readonly backoff: number;
  readonly byStore: boolean;
}

/** The pause after a failed start. */
export interface Backoff {
  readonly cause: unknown;
  readonly remainingMs: number;
  readonly keepsSends: boolean;
}

/** Tracks the objects of one type whose last start on this node failed, by key string. */
export class FailedStarts {
  readonly #clock: Clock;
  readonly #failures = new Map<string, Failure>();
  readonly #causes = new Map<string, unknown>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns undefined if the object may start. */
  activeBackoff(text: string): Backoff | undefined {
    const failure = this.#failures.get(text);
    if (failure === undefined || failure.untilMs <= this.#nowMs) return undefined;
    return {
      cause: this.#causes.has(text) ? this.#causes.get(text) : new Error(failure.reason),
      remainingMs: Math.max(1, Math.ceil(failure.untilMs - this.#nowMs)),
      keepsSends: failure.backoff < MAX_STARTS_FOR_SENDS,
    };
  }

  /** @param backoff false to skip the backoff, because the store failed and the object can start as soon as it recovers */
  failed(text: string, cause: unknown, backoff = true): void {
    const former = this.#failures.get(text) ?? { times: 0, backoff: 0 };
    const untilMs = this.#nowMs + (backoff ? exponentialBackoff(BACKOFF_MS, former.backoff) : 0);
    this.#failures.delete(text);
    this.#failures.set(text, {
      // Copy the string, because a slice keeps the whole original message alive.
      reason: Buffer.from(reasonOf(cause)).toString(),
      untilMs,
      times: former.times + 1,
      backoff: former.backoff + (backoff ? 1 : 0),
      byStore: !backoff && !isDamage(cause),
    });
    evictOldest(this.#failures, MAX_FAILURES);
    this.#causes.delete(text);
    this.#causes.set(text, cause);
    evictOldest(this.#causes, MAX_CAUSES);
  }

  succeeded(text: string): void {
    if (this.#failures.delete(text)) this.#causes.delete(text);
  }

  clear(): void {
    this.#failures.clear();
    this.#causes.clear();
  }

  /** Returns the objects that failed recently, most failures first. */
  report(): readonly FailingObject[] {
    const afterMs = this.#nowMs - REPORT_MS;
    return [...this.#failures]
      .filter(([, { untilMs }]) => untilMs > afterMs)
      .sort(([, one], [, other]) => other.times - one.times)
      .slice(0, MAX_FAILING)
      .map(([text, { byStore, reason, times }]) => ({
        key: keyOfText(text),
        times,
        reason,
        ...(byStore ? { byStore } : {}),
      }));
  }

  get #nowMs(): number {
    return monotonicNow(this.#clock);
  }
}
