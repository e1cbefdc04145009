import { channel } from "node:diagnostics_channel";

type Amounts = Readonly<Record<string, number>>;

/**
 * Receives the gauges of one owner: a node, an HTTP service, a channel server or a Socket.IO adapter. The project's tests read them
 * to find leaks. Amounts of the same name add up over all parts of the owner.
 */
export interface Gauges {
  /** Running totals. While the owner runs, each must equal what `holds` reports under its name. */
  counts(amounts: Amounts): void;
  /** Recounts of what is really held, made from the items themselves. */
  holds(amounts: Amounts): void;
  /** Must be zero once the owner has stopped. Only for what a stop releases item by item, since a reset would hide a leak. */
  releases(amounts: Amounts): void;
}

export type GaugeReader = (gauges: Gauges) => void;

/** `stopping` comes before the owner has released or reset anything. */
export type GaugeEvent =
  | { readonly kind: "started"; readonly owner: object; readonly name: string }
  | { readonly kind: "part"; readonly owner: object; readonly read: GaugeReader }
  | { readonly kind: "stopping" | "stopped"; readonly owner: object };

/** Without a subscriber, nothing is kept and nothing is counted. The channel is not part of the public API. */
export function announce(event: GaugeEvent): void {
  channel("rollcall:gauges").publish(event);
}

/** The subscriber keeps `read`, so it can also check a part that its owner has dropped. */
export function exposeGauges(owner: object, read: GaugeReader): void {
  announce({ kind: "part", owner, read });
}

export function sumOf<T>(items: Iterable<T>, amountOf: (item: T) => number): number {
  let sum = 0;
  for (const item of items) sum += amountOf(item);
  return sum;
}
