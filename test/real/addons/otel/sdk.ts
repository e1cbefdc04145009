import { context, metrics, propagation, trace } from "@opentelemetry/api";
import { MeterProvider, MetricReader } from "@opentelemetry/sdk-metrics";
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  type ReadableSpan,
  SimpleSpanProcessor,
} from "@opentelemetry/sdk-trace-node";
import { afterEach, beforeEach } from "vitest";

class Reader extends MetricReader {
  protected async onForceFlush(): Promise<void> {}
  protected async onShutdown(): Promise<void> {}
}

export let exporter: InMemorySpanExporter;
let reader: Reader;

/** Registers a fresh OpenTelemetry SDK for each test of the calling file. */
export function useSdk(): void {
  beforeEach(() => {
    exporter = new InMemorySpanExporter();
    reader = new Reader();
    new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
    metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }));
  });

  afterEach(() => {
    for (const api of [trace, context, metrics, propagation]) api.disable();
  });
}

/** Records a span as a program would. */
export const own = (name: string): void => trace.getTracer("test").startSpan(name).end();

/** Each span as the path from its root, sorted. */
export function paths(): readonly string[] {
  const spans = exporter.getFinishedSpans();
  const pathOf = ({ attributes, name, parentSpanContext }: ReadableSpan): string => {
    const label = [name, attributes["rollcall.node"] ?? []].flat().join("@");
    if (parentSpanContext === undefined) return label;
    const parent = spans.find((span) => span.spanContext().spanId === parentSpanContext.spanId);
    return `${parent === undefined ? parentSpanContext.spanId : pathOf(parent)} > ${label}`;
  };
  return spans.map(pathOf).sort();
}

export async function pointsOf(name: string) {
  const { scopeMetrics } = (await reader.collect()).resourceMetrics;
  return scopeMetrics.flatMap((scope) => scope.metrics).find(({ descriptor }) => descriptor.name === name)
    ?.dataPoints;
}
