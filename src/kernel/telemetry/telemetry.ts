/** The option `telemetry` of `startNode`. `openTelemetry()` from `rollcall/otel` returns one. */
export interface Telemetry {
  /** Called once for each node, while it starts. */
  attach(node: TelemetryNode): NodeTelemetry;
}

/** What a `Telemetry` knows about its node. */
export interface TelemetryNode {
  readonly name: string;
  readonly cluster: string;
  /** Returns the size of the arguments of waiting calls, by object type. */
  mailboxBytes(): ReadonlyMap<string, number>;
}

/** Receives the spans and measurements of one node. If a method throws, the node logs a warning and carries on. */
export interface NodeTelemetry {
  /** @param parent a span of this node, or the `context` of a span on any node. If undefined, the caller's active span */
  startSpan(operation: Operation, parent: TelemetrySpan | string | undefined): TelemetrySpan;
  /** Calls `run` at once, within the trace that `context` names. `context` comes from a client, and may be malformed. */
  resume(context: string, run: () => void): void;
  /** Called once for each series. Returns the function that receives its increments, or its durations in milliseconds. */
  series(metric: MetricName, labels: Readonly<Record<string, string>>): (value: number) => void;
  /** Called when the node has stopped, or has failed to start. */
  detach(): void;
}

export interface TelemetrySpan {
  /** A W3C `traceparent`, optionally followed by a space and a `tracestate`. At most 512 characters. Undefined without a trace. */
  readonly context: string | undefined;
  /** Calls `run` at once, with this span as the active one. */
  enter(run: () => void): void;
  /** Replaces the operation of a call whose method was not known, once a host has replied. */
  rename?(operation: Operation): void;
  /** Links to the span with this `context`, because both wait for the same request to a store. */
  link?(context: string): void;
  /** Ends the span. `failure` is undefined if the operation succeeded. */
  end(failure: { readonly code: string; readonly error: unknown } | undefined): void;
}

export type MetricName =
  | "calls"
  | "call.failures"
  | "object.calls"
  | "object.call.failures"
  | "object.call.duration"
  | "object.queue.wait"
  | "object.save.duration"
  | "object.refusals"
  | "service.calls"
  | "service.call.failures"
  | "service.call.duration";

/** What a span covers. */
export interface Operation {
  readonly kind:
    | "call"
    | "multicall"
    | "handleCall"
    | "send"
    | "publish"
    | "broadcast"
    | "handleMessage"
    | "hook"
    | "load"
    | "save"
    | "register";
  /** A name, strict name, group or topic. */
  readonly name?: string | undefined;
  readonly pid?: string | undefined;
  /** For an object: its type, its key as text, and the call, read or hook. */
  readonly type?: string | undefined;
  readonly key?: string | undefined;
  readonly method?: string | undefined;
  /** For a service: its name. `method` and `key` are those of the call. */
  readonly service?: string | undefined;
  /** What the caller asked for, if `method` is `_OTHER` because it is not known. `type` or `service` may then be `_OTHER` too. */
  readonly requested?: { readonly type: string; readonly method: string } | undefined;
}

/** Replaces an unknown method or type in span names and labels, as OpenTelemetry's conventions for RPC require. */
export const UNKNOWN_NAME = "_OTHER";

/** The upper bounds of the buckets of every `Histogram`, in milliseconds. A bound belongs to its bucket. */
export const LATENCY_BUCKETS_MS: readonly number[] = Object.freeze([
  0.1, 0.25, 0.5, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000,
]);

/** Printable ASCII, as in HTTP headers. The limit leaves room for a `tracestate` after the 55 characters of a `traceparent`. */
const TRACE_CONTEXT = /^[ -~]{1,512}$/;

export function isTraceContext(value: unknown): value is string {
  return typeof value === "string" && TRACE_CONTEXT.test(value);
}
