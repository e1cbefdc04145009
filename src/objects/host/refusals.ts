import { forgetOldest } from "../../kernel/forget-oldest.ts";
import type { CallQuestion } from "../messages.ts";

/** Lines of callers of which refusals are remembered. One that is forgotten may get a call ahead of an earlier one. */
const LINES_KEPT = 10_000;

/**
 * What a host has sent back, so that calls of one node keep their order:
 *
 * 1. A node makes one call, and then another. 2. The host does not own the object just now, and sends the first back. 3. It owns it
 * again when the second comes. That goes back too: its caller sends both again, in order, when it has heard of the first.
 */
export class Refusals {
  /** By line, how many calls of it were sent back. */
  readonly #given = new Map<number, number>();

  /** Whether an earlier call is on its way back to the caller, who did not know that when it sent this one. */
  precede([, , , , , chain, line, heard = 0]: CallQuestion): boolean {
    // One that is made for the sake of another goes first.
    if (this.#given.size === 0 || line === undefined || chain.length > 0) return false;
    return heard < (this.#given.get(line) ?? 0);
  }

  /** @returns how many of its line were sent back, with this one */
  note([, , , , , , line, heard = 0]: CallQuestion): number {
    if (line === undefined) return 0;
    const given = this.#given.get(line) ?? heard;
    this.#given.delete(line);
    this.#given.set(line, given + 1);
    forgetOldest(this.#given, LINES_KEPT);
    return given + 1;
  }
}
