import { inEmptyContext } from "../user-code.ts";

/** Where in a trace some code runs: a span of this node, or the span that a message came from. */
export interface TracePosition {
  enter<T>(run: () => T): T;
}

/** The part of a `Span` that other layers use to run work in it. */
export interface WorkSpan extends TracePosition {
  readonly context: string | undefined;
  readonly isSampled: boolean;
  link(other: WorkSpan): void;
}

/** Kept outside the objects, so that they need no field for it, and cost nothing more without telemetry. */
const spansOfWork = new WeakMap<object, WorkSpan>();

/** Records which span a promise, a delivery or a store request belongs to. */
export function attachSpan(work: object, span: WorkSpan): void {
  spansOfWork.set(work, span);
}

export function spanOf(work: object | undefined): WorkSpan | undefined {
  return work && spansOfWork.get(work);
}

/** Runs a function in an async context that has nothing but this position in a trace, or nothing at all. */
export function inTraceOnly<T>(position: TracePosition | undefined, run: () => T): T | Promise<Awaited<T>> {
  return inEmptyContext(position === undefined ? run : () => position.enter(run));
}

/**
 * Chooses the span for work that several traces share, because a query can have only one parent. It is the first sampled one, and
 * it is linked both ways with the other sampled ones. If none is sampled, the work is not sampled either.
 */
export function shareSpans(spans: readonly (WorkSpan | undefined)[]): WorkSpan | undefined {
  let chosen: WorkSpan | undefined;
  for (const span of spans) {
    if (span === undefined) continue;
    if (chosen?.isSampled !== true) chosen = span;
    else if (span.isSampled) {
      span.link(chosen);
      chosen.link(span);
    }
  }
  return chosen;
}
