import { type MeterProvider, metrics, type TracerProvider, trace } from "@opentelemetry/api";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import type { Telemetry } from "../../kernel/telemetry/telemetry.ts";
import { checkKeys } from "../../kernel/validation/options.ts";
import { observeNode, openSeries } from "./metrics.ts";
import { resume, startSpan } from "./spans.ts";

/** The options of `openTelemetry`. */
export interface OpenTelemetryOptions {
  /** Default: the global one. */
  readonly tracerProvider?: TracerProvider | undefined;
  /** Default: the one that is global when the node starts. */
  readonly meterProvider?: MeterProvider | undefined;
}

const OPTIONS = new Set<keyof OpenTelemetryOptions>(["tracerProvider", "meterProvider"]);

/** The name of the instrumentation scope. */
const SCOPE = "rollcall";

/**
 * Returns the option `telemetry` of `startNode`, which reports spans and metrics to OpenTelemetry. Several nodes may share it.
 * Without an SDK, nothing is recorded.
 *
 * A store's queries appear under an object's `load` or `save` span. Of an object's hooks, only `onStart` has a span.
 *
 * @throws InvalidArgumentError
 */
export function openTelemetry(options?: OpenTelemetryOptions): Telemetry {
  if (options !== undefined) checkKeys(options, OPTIONS, "openTelemetry()", "options.");
  const { meterProvider, tracerProvider } = options ?? {};
  if (tracerProvider !== undefined && typeof tracerProvider?.getTracer !== "function")
    throw new InvalidArgumentError("tracerProvider", tracerProvider, "a TracerProvider of OpenTelemetry");
  if (meterProvider !== undefined && typeof meterProvider?.getMeter !== "function")
    throw new InvalidArgumentError("meterProvider", meterProvider, "a MeterProvider of OpenTelemetry");
  return {
    attach(node) {
      const tracer = (tracerProvider ?? trace).getTracer(SCOPE);
      const meter = (meterProvider ?? metrics).getMeter(SCOPE);
      return {
        startSpan: (operation, parent) => startSpan(tracer, node, operation, parent),
        resume,
        series: (metric, labels) => openSeries(meter, metric, labels),
        detach: observeNode(meter, node),
      };
    },
  };
}
