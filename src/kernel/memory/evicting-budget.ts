import { QueueBudget } from "./queue-budget.ts";

/** A queue or log whose readers can recover from losing its oldest items. */
export interface Evictable {
  readonly bytes: number;
  /** Drops at least one item, and releases its bytes. */
  evict(): void;
}

/** A budget that never refuses: it makes room by evicting from its largest users, so that a busy one does not empty the quiet ones. */
export class EvictingBudget extends QueueBudget {
  readonly users = new Set<Evictable>();

  makeRoom(): void {
    while (!this.allows(this.used)) {
      let maxBytes = 0;
      for (const { bytes } of this.users) maxBytes = Math.max(maxBytes, bytes);
      if (maxBytes === 0) return;
      // Evict from all large users in one pass, because there may be thousands of the same size.
      for (const user of this.users) if (user.bytes > maxBytes / 2) user.evict();
    }
  }
}
