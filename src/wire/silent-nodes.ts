import { type Clock, monotonicNow } from "../kernel/clock.ts";
import { forgetOldest } from "../kernel/forget-oldest.ts";
import type { NodeId } from "../kernel/ids.ts";

/** Longer than the `write_deadline` of NATS, after which the server closes a connection that takes no data. */
const PAUSE_MS = 15_000;
const PROBE_EVERY_MS = 1_000;
const MAX_NODES = 64;

interface SilentNode {
  /** Broadcast since it went down, or since the last pause. */
  bytes: number;
  pausedAtMs: number | undefined;
  probedAtMs: number;
}

/**
 * Nodes that were declared down for their silence. A stopped process is still subscribed, so broadcasts pile up for it in the
 * server, which then slows their senders down. Each such node gets a portion of broadcasts: enough to fill its socket, so that
 * the server closes the connection. Then broadcasts pause, and are sent to each peer, until a probe finds it gone.
 */
export class SilentNodes {
  readonly #clock: Clock;
  readonly #probe: (node: NodeId) => void;
  readonly #nodes = new Map<NodeId, SilentNode>();

  constructor(clock: Clock, probe: (node: NodeId) => void) {
    this.#clock = clock;
    this.#probe = probe;
  }

  add(node: NodeId): void {
    this.#nodes.set(node, { bytes: 0, pausedAtMs: undefined, probedAtMs: Number.NEGATIVE_INFINITY });
    forgetOldest(this.#nodes, MAX_NODES);
  }

  /** It is up again, or has no connection. */
  delete(node: NodeId): void {
    this.#nodes.delete(node);
  }

  /** Whether so many bytes may be broadcast now. If so, they are counted. */
  admit(bytes: number, portionBytes: number): boolean {
    if (this.#nodes.size === 0) return true;
    let isAdmitted = true;
    for (const [node, silent] of this.#nodes) {
      if (silent.bytes >= portionBytes && this.#isPaused(node, silent)) isAdmitted = false;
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
