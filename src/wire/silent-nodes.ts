import { evictOldest } from "../kernel/collections/evict-oldest.ts";
import type { NodeId } from "../kernel/ids.ts";
import { type Clock, monotonicNow } from "../kernel/time/clock.ts";

/** Longer than the `write_deadline` of NATS, after which the server closes a connection that takes no data. */
const PAUSE_MS = 15_000;
const PROBE_EVERY_MS = 1_000;
const MAX_NODES = 64;

interface SilentNode {
  /** Bytes broadcast since the node went down, or since the last pause. */
  bytes: number;
  pausedAtMs: number | undefined;
  probedAtMs: number;
}

/**
 * Throttles broadcasts while nodes that were declared down for silence may still be connected. A suspended process is still
 * subscribed, so broadcasts pile up for it in the server, which then slows down the senders. Each such node gets a quota of
 * broadcasts: enough to fill its socket, so that the server closes the connection. Then broadcasts are replaced by a copy to each
 * peer, until a probe shows that the node is gone.
 */
export class SilentNodes {
  readonly #clock: Clock;
  readonly #probe: (node: NodeId) => void;
  readonly #nodes = new Map<NodeId, SilentNode>();

  constructor(clock: Clock, probe: (node: NodeId) => void) {
    this.#clock = clock;
    this.#probe = probe;
  }

  get ids(): Iterable<NodeId> {
    return this.#nodes.keys();
  }

  add(node: NodeId): void {
    this.#nodes.set(node, { bytes: 0, pausedAtMs: undefined, probedAtMs: Number.NEGATIVE_INFINITY });
    evictOldest(this.#nodes, MAX_NODES);
  }

  /** Called when the node is up again, or has no connection any more. */
  delete(node: NodeId): void {
    this.#nodes.delete(node);
  }

  /** Returns true, and counts the bytes, if they may be broadcast now. */
  admit(bytes: number, quotaBytes: number): boolean {
    if (this.#nodes.size === 0) return true;
    let isAdmitted = true;
    for (const [node, silent] of this.#nodes) {
      if (silent.bytes >= quotaBytes && this.#isPaused(node, silent)) isAdmitted = false;
    }
    if (isAdmitted) for (const silent of this.#nodes.values()) silent.bytes += bytes;
    return isAdmitted;
  }

  #isPaused(node: NodeId, silent: SilentNode): boolean {
    const nowMs = monotonicNow(this.#clock);
    if (nowMs >= silent.probedAtMs + PROBE_EVERY_MS) {
      silent.probedAtMs = nowMs;
      this.#probe(node);
    }
    silent.pausedAtMs ??= nowMs;
    if (nowMs < silent.pausedAtMs + PAUSE_MS) return true;
    silent.bytes = 0;
    silent.pausedAtMs = undefined;
    return false;
  }
}
