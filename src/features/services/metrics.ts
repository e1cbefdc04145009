import type { MetricSink } from "../../runtime/telemetry/metrics.ts";
import { MethodMetrics, type MethodStats } from "../methods/metrics.ts";

/** The metrics of one service on this node. They outlive its instances, so that counters never go down. */
export class ServiceMetrics {
  busy = 0;
  /** The failures of calls whose caller had already given up. */
  lateFailures = 0;
  readonly #methods = new Map<string, MethodMetrics>();
  readonly #sink: MetricSink | undefined;
  readonly #service: string;

  constructor(sink: MetricSink | undefined, service: string) {
    this.#sink = sink;
    this.#service = service;
  }

  /** @param name a method of the definition */
  method(name: string): MethodMetrics {
    let metrics = this.#methods.get(name);
    if (metrics === undefined) {
      metrics = new MethodMetrics(this.#sink, "service", { service: this.#service, method: name });
      this.#methods.set(name, metrics);
    }
    return metrics;
  }

  methods(): Record<string, MethodStats> {
    return Object.fromEntries(Array.from(this.#methods, ([name, metrics]) => [name, metrics.snapshot()]));
  }
}
