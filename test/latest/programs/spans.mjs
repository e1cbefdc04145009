// Traces a call with the OpenTelemetry SDK. Argument: the URL of NATS.
import { trace } from "@opentelemetry/api";
import { NodeTracerProvider } from "@opentelemetry/sdk-trace-node";
import { defineService, natsBus, startNode } from "rollcall";
import { openTelemetry } from "rollcall/otel";

new NodeTracerProvider().register();
const bus = natsBus({ servers: process.argv[2] });
const node = await startNode({ cluster: "spans", bus, telemetry: openTelemetry() });
const activeIds = () => {
  const { spanId, traceId } = trace.getActiveSpan().spanContext();
  return { spanId, traceId };
};
const Spans = defineService("spans", { calls: { activeIds } });
node.serve(Spans);
const [outer, inner] = await trace
  .getTracer("test")
  .startActiveSpan("request", async () => [activeIds(), await node.service(Spans).activeIds()]);
console.log(JSON.stringify({ isChild: inner.traceId === outer.traceId && inner.spanId !== outer.spanId }));
await node.stop();
