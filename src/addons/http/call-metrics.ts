import type { Metric, Registry } from "prom-client";
import type { CallStats, Histogram, NodeStats } from "../../index.ts";
import { LATENCY_BUCKETS_MS } from "../../kernel/telemetry.ts";

type Labels = Readonly<Record<string, string>>;
type Series<T> = readonly (readonly [labels: Labels, value: T])[];

interface Sample {
  readonly labels: Labels;
  readonly value: number;
  readonly metricName?: string;
}

const BOUNDS = [...LATENCY_BUCKETS_MS.map((ms) => String(ms / 1_000)), "+Inf"];

/** Adds the metrics of calls. They are plain collectors, because prom-client's histograms cannot take finished buckets. */
export function addCallMetrics(registry: Registry, stats: () => NodeStats): void {
  const add = (type: string, name: string, help: string, samples: () => readonly Sample[]): void => {
    const get = async () => ({ name, help, type, aggregator: "sum", values: samples() });
    registry.registerMetric({ name, get, reset: () => undefined } as unknown as Metric);
  };
  const counter = (name: string, help: string, series: () => Series<number>): void =>
    add("counter", name, help, () => series().map(([labels, value]) => ({ labels, value })));
  const histogram = (name: string, help: string, series: () => Series<Histogram>): void =>
    add("histogram", name, help, () => series().flatMap((one) => samplesOf(name, ...one)));

  const outgoing = (): Series<CallStats> =>
    Object.entries(stats().calls).map(([target, calls]) => [{ target }, calls]);
  const types = () => Object.entries(stats().objects.byType);
  const methods = () =>
    types().flatMap(([type, { methods }]) =>
      Object.entries(methods).map(([method, calls]) => [{ type, method }, calls] as const),
    );

  counter("rollcall_calls_total", "Calls that this node made, by target", () => callsOf(outgoing()));
  counter("rollcall_call_failures_total", "Calls of this node that failed, by target and code", () =>
    failuresOf(outgoing()),
  );
  counter("rollcall_object_calls_total", "Calls, reads and hooks of this node's objects", () =>
    callsOf(methods()),
  );
  counter("rollcall_object_call_failures_total", "Calls, reads and hooks that failed, by code", () =>
    failuresOf(methods()),
  );
  histogram("rollcall_object_call_duration_seconds", "Time from the arrival of a call until its reply", () =>
    methods().map(([labels, { latency }]) => [labels, latency]),
  );
  histogram("rollcall_object_queue_wait_seconds", "Time from the arrival of a call until it begins", () =>
    types().map(([type, { queueWait }]) => [{ type }, queueWait]),
  );
  histogram("rollcall_object_save_duration_seconds", "Time until the store confirmed a save", () =>
    types().map(([type, { saveLatency }]) => [{ type }, saveLatency]),
  );
  counter("rollcall_object_refusals_total", "Calls that were refused before they began, by limit", () =>
    types().flatMap(([type, { refusals }]) => byLabel({ type }, "limit", refusals)),
  );
  add("gauge", "rollcall_object_mailbox_bytes", "Size of the arguments of calls that have not begun", () =>
    types().map(([type, { mailboxBytes }]) => ({ labels: { type }, value: mailboxBytes })),
  );
}

function callsOf(series: Series<CallStats>): Series<number> {
  return series.map(([labels, { calls }]) => [labels, calls]);
}

function failuresOf(series: Series<CallStats>): Series<number> {
  return series.flatMap(([labels, { failures }]) => byLabel(labels, "code", failures));
}

function byLabel(labels: Labels, label: string, counts: Readonly<Record<string, number>>): Series<number> {
  return Object.entries(counts).map(([value, count]) => [{ ...labels, [label]: value }, count]);
}

function samplesOf(name: string, labels: Labels, { buckets, count, sumMs }: Histogram): readonly Sample[] {
  let total = 0;
  return [
    ...BOUNDS.map((le, index) => {
      total += buckets[index] ?? 0;
      return { metricName: `${name}_bucket`, labels: { ...labels, le }, value: total };
    }),
    { metricName: `${name}_sum`, labels, value: sumMs / 1_000 },
    { metricName: `${name}_count`, labels, value: count },
  ];
}
