import { type Clock, monotonicNow } from "../../kernel/clock.ts";
import { forgetOldest } from "../../kernel/forget-oldest.ts";
import { doubled } from "../../kernel/random.ts";
import { type FailingObject, MOST_FAILING, reasonOf } from "../host-report.ts";
import { keyOfText } from "../shards.ts";

/** Backoff after a failed start. Calls are refused meanwhile, so that the failing code does not run for every call. */
const REST_MS = { first: 100, last: 30_000 } as const;
/** Maximum number of objects whose failed starts are counted. */
const KEPT = 10_000;
/** Maximum number of error objects kept. An error may reference a whole state, so older failures keep only a truncated message. */
const CAUSES = 100;
/** How long a failure stays in host reports after its backoff has ended. */
const TOLD_MS = 300_000;

interface Failure {
  readonly reason: string;
  readonly untilMs: number;
  readonly times: number;
  /** How many of these failures caused a backoff. */
  readonly rests: number;
}

/** Tracks the objects of one type whose last start on this node failed, by key string. */
export class FailedStarts {
  readonly #clock: Clock;
  readonly #failures = new Map<string, Failure>();
  readonly #causes = new Map<string, unknown>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the last error if the object is still in backoff, or undefined if it may start. */
  resting(text: string): { readonly cause: unknown } | undefined {
    const failure = this.#failures.get(text);
    if (failure === undefined || failure.untilMs <= this.#nowMs) return undefined;
    return { cause: this.#causes.has(text) ? this.#causes.get(text) : new Error(failure.reason) };
  }

  /** @param rests false to skip the backoff, because the store failed and the object can start as soon as it recovers */
  failed(text: string, cause: unknown, rests = true): void {
    const former = this.#failures.get(text) ?? { times: 0, rests: 0 };
    const untilMs = this.#nowMs + (rests ? doubled(REST_MS, former.rests) : 0);
    this.#failures.delete(text);
    this.#failures.set(text, {
      // Copy the string, because a slice keeps the whole original message alive.
      reason: Buffer.from(reasonOf(cause)).toString(),
      untilMs,
      times: former.times + 1,
      rests: former.rests + (rests ? 1 : 0),
    });
    forgetOldest(this.#failures, KEPT);
    this.#causes.delete(text);
    this.#causes.set(text, cause);
    forgetOldest(this.#causes, CAUSES);
  }

  succeeded(text: string): void {
    if (this.#failures.delete(text)) this.#causes.delete(text);
  }

  /** Returns the objects that failed recently, most failures first. */
  report(): readonly FailingObject[] {
    const afterMs = this.#nowMs - TOLD_MS;
    return [...this.#failures]
      .filter(([, { untilMs }]) => untilMs > afterMs)
      .sort(([, one], [, other]) => other.times - one.times)
      .slice(0, MOST_FAILING)
      .map(([text, { reason, times }]) => ({ key: keyOfText(text), times, reason }));
  }

  get #nowMs(): number {
    return monotonicNow(this.#clock);
  }
}
