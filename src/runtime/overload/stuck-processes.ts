import type { QueueBudget } from "../../kernel/memory/queue-budget.ts";
import { sumOf } from "../../kernel/telemetry/gauges.ts";

/** A process is stuck once it has waited this long for its handlers. The same time separates searches that free too little. */
const STUCK_MS = 50;

/** The part of what `limits.inboundBytes` allows that stuck processes keep between them, so that a short backlog is never dropped. */
const KEPT_SHARE = 1 / 2;

interface Waiting {
  /** Since when it has waited for an `async` handler, and could start no message. */
  readonly blockedSinceMs: number | undefined;
  readonly queuedBytes: number;
  /** The part of that which is not counted for other mailboxes too. */
  readonly ownShare: number;
  dropOldest(keptBytes: number): void;
}

/** Takes memory back from the mailboxes of stuck processes, longest first, when another process needs it. */
export class StuckProcesses {
  readonly #inbound: QueueBudget;
  readonly #candidates: () => readonly Waiting[];
  #nextSearchMs = Number.NEGATIVE_INFINITY;

  constructor(inbound: QueueBudget, candidates: () => readonly Waiting[]) {
    this.#inbound = inbound;
    this.#candidates = candidates;
  }

  /**
   * @param movedAtMs when the receiver could last start a message. It takes only from processes that were stuck by then, so
   *   that a flood of stuck processes neither shuffles memory between them nor searches for each message.
   */
  makeRoom(movedAtMs: number, hasRoom: () => boolean): void {
    if (movedAtMs < this.#nextSearchMs) return;
    const stuck = this.#candidates().filter(
      ({ blockedSinceMs = movedAtMs }) => movedAtMs - blockedSinceMs >= STUCK_MS,
    );
    let keptBytes = stuck.reduce((most, { queuedBytes }) => Math.max(most, queuedBytes), 0);
    const allowedBytes = this.#inbound.allowed * KEPT_SHARE;
    const holdTooMuch = (): boolean =>
      sumOf(stuck, ({ ownShare, queuedBytes }) => ownShare * Math.min(queuedBytes, keptBytes)) > allowedBytes;
    while (holdTooMuch()) {
      keptBytes /= 2;
      for (const process of stuck) process.dropOldest(keptBytes);
      if (hasRoom()) return;
    }
    this.#nextSearchMs = movedAtMs + STUCK_MS;
  }
}
