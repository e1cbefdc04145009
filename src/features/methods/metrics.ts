import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import {
  type CallStats,
  Counter,
  CountersByLabel,
  Durations,
  type Histogram,
  type MetricSink,
} from "../../runtime/telemetry/metrics.ts";

/** The finished runs of one method or hook. `calls` includes those that failed, and for an object those that it refused. */
export interface MethodStats extends CallStats {
  /**
   * For an object, the time from the arrival of a call until its reply, including queue, load and save. For a service, the time
   * that the method ran. Excludes refused calls.
   */
  readonly latency: Histogram;
}

export class MethodMetrics {
  readonly calls: Counter;
  readonly failures: CountersByLabel;
  readonly latency: Durations;

  constructor(
    sink: MetricSink | undefined,
    of: "object" | "service",
    labels: Readonly<Record<string, string>>,
  ) {
    this.calls = new Counter(sink, `${of}.calls`, labels);
    this.failures = new CountersByLabel(sink, `${of}.call.failures`, labels, "code");
    this.latency = new Durations(sink, `${of}.call.duration`, labels);
  }

  snapshot(): MethodStats {
    return { calls: this.calls.value, failures: this.failures.snapshot(), latency: this.latency.snapshot() };
  }
}

/** The metrics of the methods of one object type or service. They outlive its hosts and instances, so that counters never go down. */
export class MethodTable {
  /** The failures of calls whose caller had already given up. */
  lateFailures = 0;
  readonly #methods = new Map<string, MethodMetrics>();
  readonly #create: (method: string) => MethodMetrics;

  constructor(
    sink: MetricSink | undefined,
    of: "object" | "service",
    labels: Readonly<Record<string, string>>,
  ) {
    this.#create = (method) => new MethodMetrics(sink, of, { ...labels, method });
  }

  /** @param name a method or hook of the definition. A caller's name must be checked first, since each one is kept */
  method(name: string): MethodMetrics {
    return this.#methods.get(name) ?? this.#add(name);
  }

  methods(): Record<string, MethodStats> {
    return Object.fromEntries(Array.from(this.#methods, ([name, method]) => [name, method.snapshot()]));
  }

  #add(name: string): MethodMetrics {
    return getOrCreate(this.#methods, name, () => this.#create(name));
  }
}
