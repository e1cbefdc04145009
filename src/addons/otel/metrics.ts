import type { Meter, ObservableResult } from "@opentelemetry/api";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import type { MetricName, TelemetryNode } from "../../kernel/telemetry/telemetry.ts";
import { LATENCY_BUCKETS_MS } from "../../kernel/telemetry/telemetry.ts";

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

/** The nodes that report to each meter. They share one callback, because observations with equal labels replace each other. */
const nodesOfMeters = new WeakMap<Meter, Set<TelemetryNode>>();

/** Returns the function that ends the observation. */
export function observeMailboxes(meter: Meter, node: TelemetryNode): () => void {
  const nodes = getOrCreate(nodesOfMeters, meter, () => {
    const created = new Set<TelemetryNode>();
    const description = "Size of the arguments of calls that have not begun";
    meter
      .createObservableGauge("rollcall.object.mailbox", { unit: "By", description })
      .addCallback((result) => observe(created, result));
    return created;
  });
  nodes.add(node);
  return () => void nodes.delete(node);
}

function observe(nodes: Iterable<TelemetryNode>, result: ObservableResult): void {
  const sums = new Map<string, number>();
  for (const node of nodes)
    for (const [type, bytes] of node.mailboxBytes()) sums.set(type, (sums.get(type) ?? 0) + bytes);
  for (const [type, bytes] of sums) result.observe(bytes, { type });
}
