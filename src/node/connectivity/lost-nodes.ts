import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { type Clock, monotonicNow } from "../../kernel/time/clock.ts";
import type { NodeEvent } from "../../monitor/types.ts";

/** Long enough for the tables of a returned node to arrive, and for their clashes to be settled. */
const RECENT_MS = 10_000;
/** Nodes that are declared down within this time of each other were lost in the same outage. */
export const SAME_OUTAGE_MS = 2_500;
const MAX_NODES = 4_096;

interface Outage {
  readonly atMs: number;
  /** How many peers this node lost in it. */
  readonly nodes: number;
}

/** Remembers when this node declared peers down, and when they came back. */
export class LostNodes {
  readonly #clock: Clock;
  readonly #lost = new Map<NodeId, { readonly atMs: number; returnedAtMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the outage from which a peer has just returned, if it has. */
  outageOf(node: NodeId): Outage | undefined {
    const lost = this.#lost.get(node);
    if (lost === undefined || lost.returnedAtMs < monotonicNow(this.#clock) - RECENT_MS) return undefined;
    const together = [...this.#lost.values()].filter(
      ({ atMs }) => Math.abs(atMs - lost.atMs) <= SAME_OUTAGE_MS,
    );
    return { atMs: lost.atMs, nodes: together.length };
  }

  /** True if this node has declared the peer down, and the peer has not returned since. */
  isAway(node: NodeId): boolean {
    return this.#lost.get(node)?.returnedAtMs === Number.NEGATIVE_INFINITY;
  }

  record(event: NodeEvent): void {
    const lost = event.kind === "up" ? this.#lost.get(event.node.id) : undefined;
    if (lost !== undefined) lost.returnedAtMs = monotonicNow(this.#clock);
    if (event.kind !== "down" || event.reason.kind !== "nodeDown" || event.reason.cause === "left") return;
    this.#lost.set(event.node.id, {
      atMs: monotonicNow(this.#clock),
      returnedAtMs: Number.NEGATIVE_INFINITY,
    });
    evictOldest(this.#lost, MAX_NODES);
  }
}
