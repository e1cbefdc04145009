import { RollcallError } from "../../kernel/errors/errors.ts";
import { definedIn } from "../../kernel/errors/refusal.ts";
import { LATENCY_BUCKETS_MS, type MetricName } from "../../kernel/telemetry/telemetry.ts";

/** A copy for the hot path: V8 reads frozen arrays slowly. */
const BOUNDS_MS = Float64Array.from(LATENCY_BUCKETS_MS);

/** A distribution of durations. */
export interface Histogram {
  readonly count: number;
  readonly sumMs: number;
  /** One count for each of `LATENCY_BUCKETS_MS`, and one for longer durations. The counts are not cumulative. */
  readonly buckets: readonly number[];
}

export interface CallStats {
  readonly calls: number;
  /** Failed calls, by error code. */
  readonly failures: Readonly<Record<string, number>>;
}

type Labels = Readonly<Record<string, string>>;
type Listener = (value: number) => void;

/** Forwards measurements to the option `telemetry`. */
export interface MetricSink {
  series(metric: MetricName, labels: Labels): Listener | undefined;
}

export class Counter {
  value = 0;
  readonly #listener: Listener | undefined;

  constructor(sink: MetricSink | undefined, metric: MetricName, labels: Labels) {
    this.#listener = sink?.series(metric, labels);
  }

  increment(): void {
    this.value += 1;
    this.#listener?.(1);
  }
}

/** The maximum number of users' error codes in one `CountersByLabel`. Each is a time series in the monitoring system. */
const MAX_USER_CODES = 16;

/** One counter for each value of a label. */
export class CountersByLabel {
  readonly #counters = new Map<string, Counter>();
  readonly #create: (value: string) => Counter;
  #userCodes = 0;

  constructor(sink: MetricSink | undefined, metric: MetricName, labels: Labels, label: string) {
    this.#create = (value) => new Counter(sink, metric, { ...labels, [label]: value });
  }

  /** @param value one of a fixed set */
  increment(value: string): void {
    let counter = this.#counters.get(value);
    if (counter === undefined) {
      counter = this.#create(value);
      this.#counters.set(value, counter);
    }
    counter.increment();
  }

  /** Counts an error that user code threw, unless it is a defined error. */
  incrementFor(error: unknown): void {
    if (definedIn(error) !== undefined) return;
    const code = codeOf(error);
    if (code === NO_CODE || code === OTHER || this.#counters.has(code)) this.increment(code);
    else if (this.#userCodes >= MAX_USER_CODES) this.increment(OTHER);
    else {
      this.#userCodes += 1;
      this.increment(code);
    }
  }

  snapshot(): Record<string, number> {
    return Object.fromEntries(Array.from(this.#counters, ([label, { value }]) => [label, value]));
  }
}

/** The code of an error that has none. The caller gets a `CallFailedError`, which has this code. */
const NO_CODE = "CALL_FAILED";
const OTHER = "other";
const VALID_CODE = /^[\w.-]{1,64}$/;

/** Returns the `code` of a thrown value, in a form that suits a label. Never throws. */
export function codeOf(error: unknown): string {
  try {
    const code = (error as { readonly code?: unknown } | null | undefined)?.code;
    if (typeof code !== "string" && typeof code !== "number") return NO_CODE;
    return VALID_CODE.test(String(code)) ? String(code) : OTHER;
  } catch {
    return NO_CODE;
  }
}

/** Describes a thrown value without its text. */
export function classAndCodeOf(thrown: unknown): { error: string; code?: string } {
  const code = codeOf(thrown);
  try {
    const name = String(thrown?.constructor?.name ?? OTHER);
    return {
      error: VALID_CODE.test(name) ? name : OTHER,
      ...(code !== NO_CODE && code !== OTHER && { code }),
    };
  } catch {
    return { error: OTHER };
  }
}

/** Returns the code of an error that a caller got. Any error that is not Rollcall's is the reason of the caller's signal. */
export function callerCodeOf(error: unknown): string {
  return error instanceof RollcallError ? error.code : "ABORTED";
}

export class Durations {
  #sumMs = 0;
  readonly #buckets = new Float64Array(BOUNDS_MS.length + 1);
  readonly #listener: Listener | undefined;

  constructor(sink: MetricSink | undefined, metric: MetricName, labels: Labels) {
    this.#listener = sink?.series(metric, labels);
  }

  record(ms: number): void {
    let index = 0;
    while (index < BOUNDS_MS.length && ms > (BOUNDS_MS[index] as number)) index += 1;
    this.#buckets[index] = (this.#buckets[index] as number) + 1;
    this.#sumMs += ms;
    this.#listener?.(ms);
  }

  snapshot(): Histogram {
    const buckets = Array.from(this.#buckets);
    return { count: buckets.reduce((sum, count) => sum + count, 0), sumMs: this.#sumMs, buckets };
  }
}

export type CallTarget = "process" | "object" | "service";

/** Counts the calls that a node makes to one kind of target. */
export class OutgoingCalls {
  /** The service or object type of the last failure with each code. */
  readonly lastFailed = new Map<string, string | undefined>();
  readonly #calls: Counter;
  readonly #failures: CountersByLabel;

  constructor(sink: MetricSink | undefined, target: CallTarget) {
    this.#calls = new Counter(sink, "calls", { target });
    this.#failures = new CountersByLabel(sink, "call.failures", { target }, "code");
  }

  began(): void {
    this.#calls.increment();
  }

  failed(error: unknown, name?: string): void {
    if (definedIn(error) !== undefined) return;
    this.lastFailed.set(callerCodeOf(error), name);
    this.#failures.increment(callerCodeOf(error));
  }

  snapshot(): CallStats {
    return { calls: this.#calls.value, failures: this.#failures.snapshot() };
  }
}
