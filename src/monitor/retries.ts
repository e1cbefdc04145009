import type { NodeId } from "../kernel/ids.ts";
import { retryDelayMs } from "../kernel/time/retry-delay.ts";
import type { NodeContext } from "./node-context.ts";

/** A request that is resent until it is answered. */
export interface Resendable {
  sentAtMs: number;
  retries: number;
}

export type PeerPaths = Pick<NodeContext, "roundTripMs" | "resumedAtMs">;

/**
 * Returns how long after `sentAtMs` a request is sent again. It does not back off if the path was interrupted since then, because
 * the request was probably lost rather than queued.
 *
 * @param roundTrips how many round trips the reply normally takes
 */
export function resendDelayMs(paths: PeerPaths, to: NodeId, request: Resendable, roundTrips = 1): number {
  const retries = paths.resumedAtMs(to) > request.sentAtMs ? 0 : request.retries;
  return retryDelayMs(roundTrips * paths.roundTripMs(to), retries);
}

export function recordRetry(request: Resendable, nowMs: number): void {
  request.sentAtMs = nowMs;
  request.retries += 1;
}

/** Returns true, and records the retry, if the request must be sent again now. */
export function takeRetry(paths: PeerPaths, to: NodeId, request: Resendable, nowMs: number): boolean {
  if (nowMs - request.sentAtMs < resendDelayMs(paths, to, request)) return false;
  recordRetry(request, nowMs);
  return true;
}

/** Remembers when the path to each peer last came back after an interruption. */
export class Resumptions {
  readonly #byPeer = new Map<NodeId, number>();
  #reconnectedAtMs = Number.NEGATIVE_INFINITY;

  atMs(node: NodeId): number {
    return this.#byPeer.get(node) ?? this.#reconnectedAtMs;
  }

  /** Called when this node has reconnected to the bus. */
  reconnected(nowMs: number): void {
    this.#byPeer.clear();
    this.#reconnectedAtMs = nowMs;
  }

  /** Called when a peer is no longer suspected, or sends a hello, as it does after a reconnect. */
  peerResumed(node: NodeId, nowMs: number): void {
    this.#byPeer.set(node, nowMs);
  }

  peerDown(node: NodeId): void {
    this.#byPeer.delete(node);
  }
}
