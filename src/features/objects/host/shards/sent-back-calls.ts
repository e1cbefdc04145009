import { evictOldest } from "../../../../kernel/collections/evict-oldest.ts";
import type { CallRequest } from "../../messages.ts";

/** Maximum number of caller queues tracked. Once a queue is forgotten, one of its calls may overtake an earlier one. */
const MAX_QUEUES = 10_000;

/**
 * Counts the calls that a host has sent back, so that calls from one node stay in order:
 *
 * 1. A node sends two calls.
 * 2. The host does not own the object when the first arrives, and sends it back.
 * 3. The host owns the object again when the second arrives. It sends that back too, and the caller resends both in order.
 */
export class SentBackCalls {
  /** Number of calls sent back, by the id of the caller's queue. */
  readonly #counts = new Map<number, number>();

  /** True if an earlier call was sent back and the caller did not yet know that when it sent this one. */
  wouldOvertake([, , , , , chain, queueId, acknowledged = 0]: CallRequest): boolean {
    // A nested call from another object may skip ahead.
    if (this.#counts.size === 0 || queueId === undefined || chain.length > 0) return false;
    return acknowledged < (this.#counts.get(queueId) ?? 0);
  }

  /** Records that a call is being sent back. @returns the count for its caller's queue, including this call */
  record([, , , , , , queueId, acknowledged = 0]: CallRequest): number {
    if (queueId === undefined) return 0;
    const count = this.#counts.get(queueId) ?? acknowledged;
    this.#counts.delete(queueId);
    this.#counts.set(queueId, count + 1);
    evictOldest(this.#counts, MAX_QUEUES);
    return count + 1;
  }
}
