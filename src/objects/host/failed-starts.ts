import { type Clock, monotonicNow } from "../../kernel/clock.ts";
import { forgetOldest } from "../../kernel/forget-oldest.ts";
import { doubled } from "../../kernel/random.ts";
import { type FailingObject, MOST_FAILING, reasonOf } from "../host-report.ts";
import { keyOfText } from "../shards.ts";

/** An object that cannot be started refuses calls for so long, so that its faults are not run through for each call. */
const REST_MS = { first: 100, last: 30_000 } as const;
/** Of how many of these is known how often they have failed. */
const KEPT = 10_000;
/** For how many the error itself is kept. It may refer to a whole state, so of the others only the start of its message is. */
const CAUSES = 100;
/** How long they are told of, after the time in which they refuse calls. */
const TOLD_MS = 300_000;

interface Failure {
  readonly reason: string;
  readonly untilMs: number;
  readonly times: number;
  /** How many of these times it has rested. */
  readonly rests: number;
}

/** The objects of one type whose last start on this node has failed, by the texts of their keys. */
export class FailedStarts {
  readonly #clock: Clock;
  readonly #failures = new Map<string, Failure>();
  readonly #causes = new Map<string, unknown>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Why it is not to be started now. Undefined: it may be. */
  resting(text: string): { readonly cause: unknown } | undefined {
    const failure = this.#failures.get(text);
    if (failure === undefined || failure.untilMs <= this.#nowMs) return undefined;
    return { cause: this.#causes.has(text) ? this.#causes.get(text) : new Error(failure.reason) };
  }

  /** @param rests false: it is the store that fails, and the object can start as soon as that answers */
  failed(text: string, cause: unknown, rests = true): void {
    const former = this.#failures.get(text) ?? { times: 0, rests: 0 };
    const untilMs = this.#nowMs + (rests ? doubled(REST_MS, former.rests) : 0);
    this.#failures.delete(text);
    this.#failures.set(text, {
      // A copy, because a slice keeps the whole message alive.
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

  /** Those that have failed not long ago. */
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
