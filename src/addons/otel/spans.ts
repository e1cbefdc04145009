import {
  type Attributes,
  type Context,
  context,
  createTraceState,
  type Exception,
  isSpanContextValid,
  ROOT_CONTEXT,
  type Span,
  type SpanContext,
  SpanKind,
  SpanStatusCode,
  type Tracer,
  trace,
} from "@opentelemetry/api";
import { messageOf } from "../../kernel/errors/errors.ts";
import type { Operation, TelemetryNode, TelemetrySpan } from "../../kernel/telemetry/telemetry.ts";
import { isTraceContext } from "../../kernel/telemetry/telemetry.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";

const SYSTEM = "rollcall";

export function startSpan(
  tracer: Tracer,
  node: TelemetryNode,
  operation: Operation,
  parent: TelemetrySpan | string | undefined,
): TelemetrySpan {
  const [name, kind, attributes] = describe(operation);
  attributes["rollcall.node"] = node.name;
  attributes["rollcall.cluster"] = node.cluster;
  if (operation.pid !== undefined) attributes["rollcall.pid"] = operation.pid;
  if (operation.type !== undefined)
    attributes["rollcall.object.type"] = operation.requested?.type ?? operation.type;
  if (operation.service !== undefined)
    attributes["rollcall.service.name"] = operation.requested?.type ?? operation.service;
  if (operation.key !== undefined)
    attributes[operation.service === undefined ? "rollcall.object.key" : "rollcall.service.key"] =
      operation.key;
  const within = contextOf(parent);
  return new OpenSpan(tracer.startSpan(name, { kind, attributes }, within), within, operation);
}

export function resume(text: string, run: () => void): void {
  const parent = parseContext(text);
  const active = context.active();
  // An instrumented HTTP server has already started a span for this request.
  if (parent === undefined || trace.getSpanContext(active)?.traceId === parent.traceId) run();
  else context.with(trace.setSpanContext(active, parent), run);
}

function contextOf(parent: TelemetrySpan | string | undefined): Context {
  if (parent instanceof OpenSpan) return parent.inner;
  if (parent === undefined) return context.active();
  const remote = parseContext(typeof parent === "string" ? parent : (parent.context ?? ""));
  return remote === undefined ? ROOT_CONTEXT : trace.setSpanContext(ROOT_CONTEXT, remote);
}

type Description = readonly [name: string, kind: SpanKind, attributes: Attributes];

/** Names, groups and topics often contain ids, so they are attributes and never part of a span's name. */
function describe({ kind, method, name, service, type }: Operation): Description {
  // An instance acknowledges a one-way message, so that is a remote call too.
  if (service !== undefined)
    return rpc(kind === "handleCall" ? SpanKind.SERVER : SpanKind.CLIENT, service, method ?? kind, {});
  const named = name === undefined ? {} : { "rollcall.name": name };
  switch (kind) {
    case "call":
    case "multicall":
      return rpc(SpanKind.CLIENT, type ?? "process", method ?? kind, named);
    case "handleCall":
      return rpc(SpanKind.SERVER, type ?? "process", method ?? "call", named);
    case "send":
    case "publish":
    case "broadcast":
      return messaging(SpanKind.PRODUCER, kind, "send", name);
    case "handleMessage":
      return messaging(SpanKind.CONSUMER, "process", "process", name);
    case "hook":
      return [`${type}/${method}`, SpanKind.INTERNAL, {}];
    case "load":
    case "save":
      return [`${kind} ${type}`, SpanKind.INTERNAL, {}];
    case "register":
      return ["strictNames.register", SpanKind.INTERNAL, named];
  }
}

function rpc(kind: SpanKind, service: string, method: string, more: Attributes): Description {
  // The conventions are renaming `rpc.system`, and backends read one name or the other.
  const attributes = {
    "rpc.system": SYSTEM,
    "rpc.system.name": SYSTEM,
    "rpc.service": service,
    "rpc.method": method,
  };
  return [`${service}/${method}`, kind, { ...attributes, ...more }];
}

function messaging(kind: SpanKind, name: string, type: string, destination: string | undefined): Description {
  const attributes: Attributes = {
    "messaging.system": SYSTEM,
    "messaging.operation.name": name,
    "messaging.operation.type": type,
  };
  if (destination !== undefined) attributes["messaging.destination.name"] = destination;
  return [name, kind, attributes];
}

class OpenSpan implements TelemetrySpan {
  readonly context: string | undefined;
  /** The context in which this span is the active one. */
  readonly inner: Context;
  readonly #span: Span;
  #operation: Operation;

  constructor(span: Span, outer: Context, operation: Operation) {
    this.#operation = operation;
    this.#span = span;
    this.inner = trace.setSpan(outer, span);
    this.context = formatContext(span.spanContext());
  }

  enter(run: () => void): void {
    context.with(this.inner, run);
  }

  rename(operation: Operation): void {
    const [name, , attributes] = describe(operation);
    this.#operation = operation;
    this.#span.updateName(name).setAttributes(attributes);
  }

  link(text: string): void {
    const other = parseContext(text);
    // SDKs before 1.25 lack this method.
    if (other !== undefined) this.#span.addLink?.({ context: other });
  }

  end(failure: Parameters<TelemetrySpan["end"]>[0]): void {
    const span = this.#span;
    try {
      // Only now, because `rename` could not remove the attribute.
      const { requested } = this.#operation;
      if (requested !== undefined) span.setAttribute("rpc.method_original", requested.method);
      if (failure === undefined || !span.isRecording()) return;
      const { code, error } = failure;
      const message = error === undefined ? code : withoutSchemaText(messageOf(error));
      span.setAttribute("error.type", code);
      span.setStatus({ code: SpanStatusCode.ERROR, message });
      if (error !== undefined) span.recordException(exceptionOf(error, message));
    } finally {
      span.end();
    }
  }
}

/**
 * What follows these words in Rollcall's errors was written by a schema, and may repeat the input in any form. They are found by
 * text, because an error may have crossed nodes, or been wrapped in another.
 */
const SCHEMA_TEXT =
  /( does not accept it| does not fit its schema: state[^:]*|\bpayload[^:]{0,500} is invalid): .*/s;

function withoutSchemaText(message: string): string {
  return message.replace(SCHEMA_TEXT, "$1.");
}

function exceptionOf(error: unknown, message: string): Exception {
  if (!(error instanceof Error)) return message;
  if (message === messageOf(error)) return error;
  // The stack begins with the whole message.
  const { code } = looseFields<"code">(error);
  return { name: error.name, message, ...(typeof code === "string" && { code }) };
}

/** Does not use the global propagator: all nodes must agree on one format, whatever their programs use for HTTP. */
function formatContext(span: SpanContext): string | undefined {
  if (!isSpanContextValid(span)) return undefined;
  const parent = `00-${span.traceId}-${span.spanId}-${(span.traceFlags & 0xff).toString(16).padStart(2, "0")}`;
  const state = span.traceState?.serialize();
  return state && isTraceContext(`${parent} ${state}`) ? `${parent} ${state}` : parent;
}

/** W3C Trace Context. Versions after 00 may append fields, and ff is invalid. */
const CONTEXT = /^(?!ff)([\da-f]{2})-([\da-f]{32})-([\da-f]{16})-([\da-f]{2})(-\S*)?(?: (.*))?$/;

function parseContext(text: string): SpanContext | undefined {
  const [, version, traceId = "", spanId = "", flags = "", more, state] = CONTEXT.exec(text) ?? [];
  const span = { traceId, spanId, traceFlags: Number.parseInt(flags, 16), isRemote: true };
  if (!isSpanContextValid(span) || (version === "00" && more !== undefined)) return undefined;
  return state === undefined ? span : { ...span, traceState: createTraceState(state) };
}
