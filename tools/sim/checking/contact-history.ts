import type { NodeId } from "../../../src/kernel/ids.ts";
import type { NodeEvent } from "../../../src/monitor/types.ts";

export const INVARIANT_NOTHING_IS_LOST = "no message is lost between nodes that stay up";
export const INVARIANT_GAP_IS_REPORTED = "a node that has missed messages gets a gap event";

const NEVER = Number.NEGATIVE_INFINITY;

/** What one node's `watchNodes()` has said about a peer. */
interface Contact {
  /** When the peer was last down. Infinite while it still is. */
  downUntilMs: number;
  gapAtMs: number;
}

/** Remembers when nodes declared each other down, which alone excuses a lost message, and when they reported a gap. */
export class ContactHistory {
  readonly #contacts = new Map<string, Contact>();
  /** A `resync` replaces unread events, so it may stand for a `down` or a `gap` of any peer. */
  readonly #resyncAtMs = new Map<NodeId, number>();
  readonly #watchedSinceMs = new Map<NodeId, number>();

  record(observer: NodeId, event: NodeEvent, nowMs: number): void {
    if (event.kind === "state") this.#watchedSinceMs.set(observer, nowMs);
    if (event.kind === "resync") this.#resyncAtMs.set(observer, nowMs);
    for (const { id } of "nodes" in event ? event.nodes : [event.node]) {
      const contact = this.#contactOf(observer, id);
      if (event.kind === "gap") contact.gapAtMs = nowMs;
      else if (event.kind === "down") contact.downUntilMs = Number.POSITIVE_INFINITY;
      else contact.downUntilMs = Math.min(contact.downUntilMs, nowMs);
    }
  }

  /** Whom the node declared down before this time is not known. */
  watchedSinceMs(observer: NodeId): number {
    return this.#watchedSinceMs.get(observer) ?? Number.POSITIVE_INFINITY;
  }

  /** True if either node has had the other down at some time from `sinceMs` on. */
  wasBrokenSince(one: NodeId, other: NodeId, sinceMs: number): boolean {
    return one !== other && Math.max(this.#downUntilMs(one, other), this.#downUntilMs(other, one)) >= sinceMs;
  }

  /** When the receiver was last told that it may have missed messages of the sender. */
  lastGapAtMs(receiver: NodeId, sender: NodeId): number {
    return Math.max(this.#contactOf(receiver, sender).gapAtMs, this.#resyncAtMs.get(receiver) ?? NEVER);
  }

  /** True if the node has been told of any gap, or may have been before its watch began, or is about to be. */
  mayHaveHadGap(node: NodeId): boolean {
    return (
      !this.#watchedSinceMs.has(node) ||
      this.#resyncAtMs.has(node) ||
      [...this.#contacts].some(
        ([key, { downUntilMs, gapAtMs }]) =>
          Math.max(downUntilMs, gapAtMs) !== NEVER && key.startsWith(`${node} `),
      )
    );
  }

  /** Returns the invariant that the loss of a message breaks, if any. Both nodes must still run, and have met again. */
  invariantBrokenByLoss(sender: NodeId, receiver: NodeId, sentAtMs: number): string | undefined {
    if (!this.wasBrokenSince(sender, receiver, sentAtMs)) return INVARIANT_NOTHING_IS_LOST;
    return this.lastGapAtMs(receiver, sender) < sentAtMs ? INVARIANT_GAP_IS_REPORTED : undefined;
  }

  #downUntilMs(observer: NodeId, peer: NodeId): number {
    return Math.max(this.#contactOf(observer, peer).downUntilMs, this.#resyncAtMs.get(observer) ?? NEVER);
  }

  #contactOf(observer: NodeId, peer: NodeId): Contact {
    const key = `${observer} ${peer}`;
    const contact = this.#contacts.get(key) ?? { downUntilMs: NEVER, gapAtMs: NEVER };
    this.#contacts.set(key, contact);
    return contact;
  }
}
