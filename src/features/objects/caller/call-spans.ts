import { evictOldest } from "../../../kernel/collections/evict-oldest.ts";
import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import { type Operation, UNKNOWN_NAME } from "../../../kernel/telemetry/telemetry.ts";
import type { Span, Tracer } from "../../../runtime/telemetry/tracer.ts";
import { textOfKey } from "../shards.ts";
import type { AnyObjectType } from "../types.ts";
import { defines } from "./handle.ts";
import type { CallSettings } from "./object-call.ts";

/** How many types are remembered, and how many methods of each. */
const MAX_TYPES = 1_000;
const MAX_METHODS = 1_000;

type Definition = AnyObjectType["definition"];
type TracedCall = Pick<CallSettings, "definition" | "key" | "method" | "type">;

export interface CallSpan {
  readonly span: Span;
  /** Reports that a host has the type, and these methods of it. */
  confirm(methods: readonly string[]): void;
}

/**
 * Starts the spans of calls to objects. Backends make a time series of each span name, and a client can make up any type or method.
 * So a span has only names that a definition on this node or a host's reply has confirmed.
 */
export class CallSpans {
  readonly #tracer: Tracer;
  readonly #hostedDefinition: (type: string) => Definition | undefined;
  readonly #confirmed = new Map<string, Set<string>>();

  constructor(tracer: Tracer, hostedDefinition: (type: string) => Definition | undefined) {
    this.#tracer = tracer;
    this.#hostedDefinition = hostedDefinition;
  }

  start(call: TracedCall, hasHosts: boolean): CallSpan | undefined {
    const operation = this.#describe(call, hasHosts);
    const span = this.#tracer.start(operation);
    if (span === undefined) return undefined;
    const confirm = (methods: readonly string[]): void => {
      if (operation.requested === undefined) return;
      const known = getOrCreate(this.#confirmed, call.type, () => new Set<string>());
      evictOldest(this.#confirmed, MAX_TYPES);
      for (const method of methods) if (known.size < MAX_METHODS) known.add(method);
      span.rename(this.#describe(call, true));
    };
    return { span, confirm };
  }

  #describe({ definition, key, method, type }: TracedCall, hasHosts: boolean): Operation {
    const confirmed = this.#confirmed.get(type);
    const operation = { kind: "call", type, key: textOfKey(key), method } as const;
    if (defines(definition, method) || confirmed?.has(method) === true) return operation;
    const hosted = this.#hostedDefinition(type);
    if (defines(hosted, method)) return operation;
    // A type from `objectNamed` has no `state`, and its name may come from a client.
    const isDefined = hosted !== undefined || (definition !== undefined && "state" in definition);
    const isKnown = hasHosts || isDefined || confirmed !== undefined;
    return {
      ...operation,
      type: isKnown ? type : UNKNOWN_NAME,
      method: UNKNOWN_NAME,
      requested: { type, method },
    };
  }
}
