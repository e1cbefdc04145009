import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import type { SessionId } from "../../lease/requests.ts";
import { MAX_TRACKED_SESSIONS } from "./limits.ts";

/**
 * Counts how often this node had to discard what it had read of the log. Each such reset ends the lease sessions opened before
 * it: 1. this node reads in one copy of the log that it was granted a name; 2. it reconnects to a copy without that grant; 3. its
 * session exists in both. If the session were kept, the node would hold a name that no other node knows about.
 */
export class LogResetTracker {
  #count = 0;
  /** The reset count at which each session was opened, oldest first. */
  readonly #openedIn = new Map<SessionId, number>();

  recordReset(): void {
    this.#count += 1;
  }

  opened(session: SessionId): void {
    this.#openedIn.set(session, this.#count);
    evictOldest(this.#openedIn, MAX_TRACKED_SESSIONS);
  }

  hasEnded(session: SessionId): boolean {
    return (this.#openedIn.get(session) ?? this.#count) !== this.#count;
  }
}
