import { isPid } from "../../kernel/ids.ts";
import { isInternal } from "../../kernel/internal-symbols.ts";
import { attachSpan } from "../../kernel/telemetry/span-context.ts";
import type { Operation } from "../../kernel/telemetry/telemetry.ts";
import type { Delivery } from "../../runtime/processes/delivery.ts";
import { codeOf } from "../../runtime/telemetry/metrics.ts";
import type { Span, Tracer } from "../../runtime/telemetry/tracer.ts";
import type { Handler } from "../../runtime/types.ts";

/** Starts the span of an outgoing message, unless it is Rollcall's own. The address has not been validated yet. */
export function startOutgoing(
  tracer: Tracer,
  kind: Operation["kind"],
  to: unknown,
  options: unknown,
): Span | undefined {
  if (isInternal(options)) return undefined;
  const { group, name, pid = to, strictName } = Object(to) as Readonly<Record<string, unknown>>;
  return tracer.start({ kind, name: textOf(name ?? strictName ?? group), pid: isPid(pid) ? pid : undefined });
}

function textOf(value: unknown): string | undefined {
  return typeof value === "string" ? value : undefined;
}

/** Wraps a handler for one traced message. The wrapper runs in the handler's empty context, so the span ends with that context. */
export function tracedHandler(tracer: Tracer, handler: Handler, delivery: Delivery): Handler {
  const { reply, trace } = delivery;
  return (message, context) => {
    const kind = reply === undefined ? "handleMessage" : "handleCall";
    const span = tracer.start({ kind, name: trace?.destination, pid: context.self.pid }, trace?.context);
    if (span === undefined) return handler(message, context);
    const onThrown = (error: unknown): string => {
      // The members of a group share one delivery, so it gets this handler's span only now, just before the error is logged.
      attachSpan(delivery, span);
      return codeOf(error);
    };
    return span.cover(() => span.enter(() => handler(message, context)), onThrown);
  };
}
