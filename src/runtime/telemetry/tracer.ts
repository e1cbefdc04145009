import { definedIn } from "../../kernel/errors/refusal.ts";
import type { Logger } from "../../kernel/logging/logger.ts";
import { attachSpan, type TracePosition, type WorkSpan } from "../../kernel/telemetry/span-context.ts";
import type {
  MetricName,
  NodeTelemetry,
  Operation,
  Telemetry,
  TelemetryNode,
  TelemetrySpan,
} from "../../kernel/telemetry/telemetry.ts";
import { isTraceContext } from "../../kernel/telemetry/telemetry.ts";
import { isThenable } from "../../kernel/user-code.ts";
import { callerCodeOf, codeOf, type MetricSink } from "./metrics.ts";

const HOOK_FAILED = "The option telemetry threw an error. Spans or measurements are missing.";

/** Calls the option `telemetry`, and keeps its errors away from the node. A node without that option has no tracer. */
export class Tracer implements MetricSink {
  readonly #log: Pick<Logger, "warn">;
  readonly #hook: NodeTelemetry | undefined;

  constructor(telemetry: Telemetry, node: TelemetryNode, log: Pick<Logger, "warn">) {
    this.#log = log;
    this.#hook = this.guard(() => telemetry.attach(node));
  }

  /** @param parent the context that came with a message. If undefined, the span is a child of the caller's active span */
  start(operation: Operation, parent?: TelemetrySpan | string): Span | undefined {
    return this.guard(() => this.#hook && new Span(this, this.#hook.startSpan(operation, parent)));
  }

  /** Runs a function within the trace that a client named. */
  resume<T>(context: string, run: () => T): T {
    return this.runWithin((inner) => this.#hook?.resume(context, inner), run);
  }

  /** The position in a trace that a message or a client named. */
  at(context: string | undefined): TracePosition | undefined {
    return context === undefined ? undefined : { enter: (run) => this.resume(context, run) };
  }

  series(
    metric: MetricName,
    labels: Readonly<Record<string, string>>,
  ): ((value: number) => void) | undefined {
    const listener = this.guard(() => this.#hook?.series(metric, labels));
    if (listener === undefined) return undefined;
    return (value) => {
      try {
        listener(value);
      } catch (error) {
        this.#log.warn({ error }, HOOK_FAILED);
      }
    };
  }

  detach(): void {
    this.guard(() => this.#hook?.detach());
  }

  guard<T>(run: () => T): T | undefined {
    try {
      const result = run();
      // The hook must be synchronous, but a rejection must not end the program.
      if (result instanceof Promise) result.catch((error) => this.#log.warn({ error }, HOOK_FAILED));
      return result;
    } catch (error) {
      this.#log.warn({ error }, HOOK_FAILED);
      return undefined;
    }
  }

  /** Runs a function exactly once, and passes on its result or error, whatever `enter` does. */
  runWithin<T>(enter: (run: () => void) => void, run: () => T): T {
    let hasRun = false;
    let result: unknown;
    let failure: { readonly error: unknown } | undefined;
    const once = (): void => {
      if (hasRun) return;
      hasRun = true;
      try {
        result = run();
        // Query builders start their work in `then`, which belongs to the span.
        if (isThenable(result)) result = Promise.resolve(result);
      } catch (error) {
        failure = { error };
      }
    };
    this.guard(() => enter(once));
    once();
    if (failure !== undefined) throw failure.error;
    return result as T;
  }
}

/** A `traceparent` whose flags have the lowest bit set. */
const SAMPLED = /^.{54}[13579bdf]/;

/** A span that never throws an error of its own. Only its first end counts. */
export class Span implements WorkSpan {
  /** What a message carries to the next span. */
  readonly context: string | undefined;
  readonly #tracer: Tracer;
  readonly #span: TelemetrySpan;
  #hasEnded = false;

  constructor(tracer: Tracer, span: TelemetrySpan) {
    const { context } = span;
    this.context = isTraceContext(context) ? context : undefined;
    this.#tracer = tracer;
    this.#span = span;
  }

  get isSampled(): boolean {
    return SAMPLED.test(this.context ?? "");
  }

  link(other: WorkSpan): void {
    const { context } = other;
    if (context !== undefined) this.#tracer.guard(() => this.#span.link?.(context));
  }

  rename(operation: Operation): void {
    if (!this.#hasEnded) this.#tracer.guard(() => this.#span.rename?.(operation));
  }

  child(operation: Operation): Span | undefined {
    return this.#tracer.start(operation, this.#span);
  }

  /** Runs user code with this span as the active one. Call it inside the empty context of that code. */
  enter<T>(run: () => T): T {
    const result = this.#tracer.runWithin((inner) => this.#span.enter(inner), run);
    // The warning about a slow callback finds the span by the callback's promise.
    if (result instanceof Promise) attachSpan(result, this);
    return result;
  }

  /** Ends the span when `run` has returned or its promise has settled. */
  cover<T>(run: () => T, code: (error: unknown) => string = callerCodeOf): T {
    try {
      const result = run();
      if (result instanceof Promise) this.endWith(result, code);
      else this.end();
      return result;
    } catch (error) {
      this.fail(error, code(error));
      throw error;
    }
  }

  /** This handles a rejection, so something else must await the promise. */
  endWith(promise: Promise<unknown>, code: (error: unknown) => string = callerCodeOf): void {
    attachSpan(promise, this);
    promise.then(
      () => this.end(),
      (error) => this.fail(error, code(error)),
    );
  }

  end(): void {
    this.#end(undefined);
  }

  /** A defined error is an answer, so the span ends normally. @param error undefined if there is only a code */
  fail(error: unknown, code = codeOf(error)): void {
    this.#end(definedIn(error) === undefined ? { code, error } : undefined);
  }

  #end(failure: Parameters<TelemetrySpan["end"]>[0]): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#tracer.guard(() => this.#span.end(failure));
  }
}
