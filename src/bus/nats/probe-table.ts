import { evictOldest } from "../../kernel/collections/evict-oldest.ts";

/**
 * Maximum number of remembered probes. A "no responders" reply comes within a round trip, or never if there is a subscriber, so
 * the oldest probes are dropped first. At ten probes per second, this covers a minute and a half.
 */
const OUTSTANDING_PROBES = 1_024;

export class ProbeTable {
  readonly #subjects = new Map<string, string>();
  #last = 0;

  /** @returns the token that identifies the reply */
  add(subject: string): string {
    this.#last += 1;
    const token = this.#last.toString(36);
    this.#subjects.set(token, subject);
    evictOldest(this.#subjects, OUTSTANDING_PROBES);
    return token;
  }

  get(token: string): string | undefined {
    return this.#subjects.get(token);
  }

  /** Removes the probe and returns its subject. */
  take(token: string): string | undefined {
    const subject = this.#subjects.get(token);
    this.#subjects.delete(token);
    return subject;
  }

  clear(): void {
    this.#subjects.clear();
  }
}
