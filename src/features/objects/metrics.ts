import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import {
  CountersByLabel,
  Durations,
  type Histogram,
  type MetricSink,
} from "../../runtime/telemetry/metrics.ts";
import { type MethodStats, MethodTable } from "../methods/metrics.ts";

/** What the objects of one type have done on this node, since the node started. */
export interface ObjectTypeStats {
  /** The calls, reads and hooks of the definition that have been used. */
  readonly methods: Readonly<Record<string, MethodStats>>;
  /** The time from the arrival of a call until it begins. */
  readonly queueWait: Histogram;
  /** The time until the store confirmed a save, including retries. */
  readonly saveLatency: Histogram;
  /** Calls that were refused before they began, by the name of the limit. */
  readonly refusals: Readonly<Record<string, number>>;
  /** The current size of the arguments of calls that have not begun. */
  readonly mailboxBytes: number;
}

/** The metrics of one object type. */
export class TypeMetrics extends MethodTable {
  readonly queueWait: Durations;
  readonly saveLatency: Durations;
  mailboxBytes = 0;
  readonly #refusals: CountersByLabel;

  constructor(sink: MetricSink | undefined, type: string) {
    super(sink, "object", { type });
    this.queueWait = new Durations(sink, "object.queue.wait", { type });
    this.saveLatency = new Durations(sink, "object.save.duration", { type });
    this.#refusals = new CountersByLabel(sink, "object.refusals", { type }, "limit");
  }

  /** Counts a call that failed before it began. */
  notBegun(name: string, code: string): void {
    const { calls, failures } = this.method(name);
    calls.increment();
    failures.increment(code);
  }

  /** @param name undefined if the method has not been checked yet, or the request is that of a watch */
  refused(name: string | undefined, limit: string): void {
    this.#refusals.increment(limit);
    if (name !== undefined) this.notBegun(name, "LIMIT_EXCEEDED");
  }

  snapshot(): ObjectTypeStats {
    return {
      methods: this.methods(),
      queueWait: this.queueWait.snapshot(),
      saveLatency: this.saveLatency.snapshot(),
      refusals: this.#refusals.snapshot(),
      mailboxBytes: this.mailboxBytes,
    };
  }
}

/** The metrics of all object types that a node has hosted. */
export class ObjectMetrics {
  readonly #types = new Map<string, TypeMetrics>();

  of(type: string, sink: MetricSink | undefined): TypeMetrics {
    return getOrCreate(this.#types, type, () => new TypeMetrics(sink, type));
  }

  mailboxBytes(): ReadonlyMap<string, number> {
    return new Map(Array.from(this.#types, ([type, { mailboxBytes }]) => [type, mailboxBytes]));
  }

  snapshot(): Record<string, ObjectTypeStats> {
    return Object.fromEntries(Array.from(this.#types, ([type, metrics]) => [type, metrics.snapshot()]));
  }
}
