import { forgetOldest } from "../../kernel/forget-oldest.ts";
import type { CallQuestion } from "../messages.ts";

/** Maximum number of caller queues tracked. Once a queue is forgotten, one of its calls may overtake an earlier one. */
const LINES_KEPT = 10_000;

/**
 * Counts the calls that a host has sent back, so that calls from one node stay in order:
 *
 * 1. A node sends two calls.
 * 2. The host does not own the object when the first arrives, and sends it back.
 * 3. The host owns the object again when the second arrives. It sends that back too, and the caller resends both in order.
 */
export class Refusals {
  /** Number of calls sent back, by the id of the caller's queue. */
  readonly #given = new Map<number, number>();

  /** True if an earlier call was sent back and the caller did not yet know that when it sent this one. */
  precede([, , , , , chain, line, heard = 0]: CallQuestion): boolean {
    // A nested call from another object may skip ahead.
    if (this.#given.size === 0 || line === undefined || chain.length > 0) return false;
    return heard < (this.#given.get(line) ?? 0);
  }

  /** Records that a call is being sent back. @returns the count for its caller's queue, including this call */
  note([, , , , , , line, heard = 0]: CallQuestion): number {
    if (line === undefined) return 0;
    const given = this.#given.get(line) ?? heard;
    this.#given.delete(line);
    this.#given.set(line, given + 1);
    forgetOldest(this.#given, LINES_KEPT);
    return given + 1;
  }
}
