import type { NodeId } from "../kernel/ids.ts";
import { REPLIES_PER_RETRY, RETRY_MS } from "./limits.ts";

interface Window {
  readonly startMs: number;
  answers: number;
}

/**
 * Rate-limits replies to each peer's replication requests. A request takes a dozen bytes and its reply up to a megabyte, and
 * requests can pile up in normal operation:
 *
 * 1. This node stalls for ten seconds. 2. Every peer with a gap keeps retrying. 3. This node resumes, finds thirty requests from
 * each, and would be busy replying until it is declared down.
 */
export class ReplyRateLimiter {
  readonly #windows = new Map<NodeId, Window>();

  /** Counts a reply. Returns false if the peer has reached its limit for now; it will retry. */
  take(peer: NodeId, nowMs: number): boolean {
    const window = this.#windows.get(peer);
    if (window === undefined || nowMs >= window.startMs + RETRY_MS) {
      this.#windows.set(peer, { startMs: nowMs, answers: 1 });
      return true;
    }
    if (window.answers >= REPLIES_PER_RETRY) return false;
    window.answers += 1;
    return true;
  }

  drop(peer: NodeId): void {
    this.#windows.delete(peer);
  }
}
