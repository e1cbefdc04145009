import { context, propagation, ROOT_CONTEXT, TraceFlags, trace } from "@opentelemetry/api";
import {
  InMemorySpanExporter,
  NodeTracerProvider,
  type ReadableSpan,
  SimpleSpanProcessor,
} from "@opentelemetry/sdk-trace-node";
import { onTestFinished } from "vitest";

/** Registers an OpenTelemetry SDK for the current test, and keeps its finished spans. */
export class RecordedSpans {
  readonly #exporter = new InMemorySpanExporter();

  constructor() {
    new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(this.#exporter)] }).register();
    onTestFinished(() => {
      for (const api of [trace, context, propagation]) api.disable();
    });
  }

  get all(): readonly ReadableSpan[] {
    return this.#exporter.getFinishedSpans();
  }

  /** Runs a function in a span of its own, as an instrumented server or database client does. */
  within<T>(name: string, run: () => T | Promise<T>): Promise<T> {
    return trace.getTracer("test").startActiveSpan(name, async (span) => {
      try {
        return await run();
      } finally {
        span.end();
      }
    });
  }

  /** Runs a function in a trace that was not sampled. */
  unsampled<T>(run: () => T): T {
    const parent = { traceId: "1".repeat(32), spanId: "2".repeat(16), traceFlags: TraceFlags.NONE };
    return context.with(trace.setSpanContext(ROOT_CONTEXT, parent), run);
  }

  /** The names of a span's root and of the span itself, such as `request: save cart`. */
  placeOf(spanId: string | undefined): string {
    const span = this.all.find((one) => one.spanContext().spanId === spanId);
    if (span === undefined) return "none";
    const { traceId } = span.spanContext();
    const root = this.all.find((one) => one.spanContext().traceId === traceId && !one.parentSpanContext);
    return `${root?.name}: ${span.name}`;
  }

  /** Returns the root and name of the parent of each span with this name. */
  parentsOf(name: string): readonly string[] {
    return this.all
      .filter((span) => span.name === name)
      .map(({ parentSpanContext }) => this.placeOf(parentSpanContext?.spanId));
  }

  get links(): readonly string[] {
    return this.all
      .flatMap((span) =>
        span.links.map(
          ({ context }) => `${this.placeOf(span.spanContext().spanId)} -> ${this.placeOf(context.spanId)}`,
        ),
      )
      .sort();
  }
}
