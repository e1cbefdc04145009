import type { NodeId } from "../kernel/ids.ts";
import { MIN_RETRY_MS } from "../kernel/time/retry-delay.ts";
import { REPLIES_PER_RETRY } from "./limits.ts";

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

  /** False if the peer has reached its limit for now; it will retry. */
  allows(peer: NodeId, nowMs: number): boolean {
    return (this.#currentWindow(peer, nowMs)?.answers ?? 0) < REPLIES_PER_RETRY;
  }

  count(peer: NodeId, nowMs: number): void {
    const window = this.#currentWindow(peer, nowMs);
    if (window === undefined) this.#windows.set(peer, { startMs: nowMs, answers: 1 });
    else window.answers += 1;
  }

  drop(peer: NodeId): void {
    this.#windows.delete(peer);
  }

  #currentWindow(peer: NodeId, nowMs: number): Window | undefined {
    const window = this.#windows.get(peer);
    if (window === undefined || nowMs >= window.startMs + MIN_RETRY_MS) return undefined;
    return window;
  }
}
