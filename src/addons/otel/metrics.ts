import type { Meter, ObservableResult } from "@opentelemetry/api";
import type { StreamStats } from "../../index.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { sumOf } from "../../kernel/telemetry/gauges.ts";
import type { MetricName, TelemetryNode } from "../../kernel/telemetry/telemetry.ts";
import { LATENCY_BUCKETS_MS } from "../../kernel/telemetry/telemetry.ts";
import { STREAM_METRICS } from "../web/stream-metrics.ts";

const INSTRUMENTS: Readonly<Record<MetricName, readonly [unit: "s" | "{call}", description: string]>> = {
  calls: ["{call}", "Calls that this node made, by target"],
  "call.failures": ["{call}", "Calls of this node that failed, by target and code"],
  "object.calls": ["{call}", "Calls, reads and hooks of this node's objects"],
  "object.call.failures": ["{call}", "Calls, reads and hooks that failed, by code"],
  "object.call.duration": ["s", "Time from the arrival of a call until its reply"],
  "object.queue.wait": ["s", "Time from the arrival of a call until it begins"],
  "object.save.duration": ["s", "Time until the store confirmed a save"],
  "object.refusals": ["{call}", "Calls that were refused before they began, by limit"],
  "service.calls": ["{call}", "Methods and streams that this node's services have run"],
  "service.call.failures": ["{call}", "Methods and streams of services that threw, by code"],
  "service.call.duration": ["s", "Time that a method or stream of a service ran"],
};

/** Measurements are pushed, not observed: the API has no observable histogram, and they must outlast a node that stops. */
export function openSeries(
  meter: Meter,
  metric: MetricName,
  labels: Readonly<Record<string, string>>,
): (value: number) => void {
  const [unit, description] = INSTRUMENTS[metric];
  const name = `rollcall.${metric}`;
  if (unit !== "s") {
    const counter = meter.createCounter(name, { unit, description });
    return (count) => counter.add(count, labels);
  }
  const advice = { explicitBucketBoundaries: LATENCY_BUCKETS_MS.map((ms) => ms / 1_000) };
  const histogram = meter.createHistogram(name, { unit, description, advice });
  return (ms) => histogram.record(ms / 1_000, labels);
}

/** `launch` adds `streams`. */
type ObservedNode = TelemetryNode & { streams?(): StreamStats | undefined };

/** The nodes of a meter share its callbacks, because observations with equal labels replace each other. */
const observers = new WeakMap<Meter, ReturnType<typeof createObserver>>();

/** Returns the function that ends the observation. */
export function observeNode(meter: Meter, node: ObservedNode): () => void {
  const { nodes, stopped } = getOrCreate(observers, meter, () => createObserver(meter));
  nodes.add(node);
  return () => {
    nodes.delete(node);
    for (const field of ["items", "failed"] as const) stopped[field] += node.streams?.()?.[field] ?? 0;
  };
}

function createObserver(meter: Meter) {
  const nodes = new Set<ObservedNode>();
  // A counter must not go down when a node stops.
  const stopped = { items: 0, failed: 0 };
  const description = "Size of the arguments of calls that have not begun";
  meter
    .createObservableGauge("rollcall.object.mailbox", { unit: "By", description })
    .addCallback((result) => observe(nodes, result));
  for (const metric of STREAM_METRICS) {
    const create = "isTotal" in metric ? "createObservableCounter" : "createObservableGauge";
    const instrument = meter[create](`rollcall.${metric.name}`, {
      unit: metric.unit,
      description: metric.help,
    });
    instrument.addCallback((result) => {
      const running = sumOf(nodes, (node) => node.streams?.()?.[metric.field] ?? 0);
      result.observe(running + ("isTotal" in metric ? stopped[metric.field] : 0));
    });
  }
  return { nodes, stopped };
}

function observe(nodes: Iterable<TelemetryNode>, result: ObservableResult): void {
  const sums = new Map<string, number>();
  for (const node of nodes)
    for (const [type, bytes] of node.mailboxBytes()) sums.set(type, (sums.get(type) ?? 0) + bytes);
  for (const [type, bytes] of sums) result.observe(bytes, { type });
}
