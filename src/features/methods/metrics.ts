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
