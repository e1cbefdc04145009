import type { NodeId } from "../../kernel/ids.ts";
import { Deadline, type Deadlines } from "../scheduling/deadlines.ts";

/** How long peers get to reconnect after this node. A peer that takes longer loses the messages sent before it is back. */
const MAX_WAIT_MS = 2_000;

/**
 * Waits for the peers after a reconnect. If the bus itself was down, each peer reconnects at its own pace, and messages sent
 * before it has resubscribed are silently lost. So user messages are held back until every peer has sent a frame or is down, or
 * until a timeout.
 */
export class ReconnectWait {
  readonly #deadline: Deadline;
  readonly #onDone: () => void;
  #missing: Set<NodeId> | undefined;

  constructor(deadlines: Deadlines, onDone: () => void) {
    this.#deadline = new Deadline(deadlines, () => {
      this.#missing?.clear();
      this.#finishIfComplete();
    });
    this.#onDone = onDone;
  }

  /**
   * @param peers the peers that this node considers up
   * @param roundTripMs the longest round trip to any of them. A peer needs one to reconnect, and one to be heard.
   */
  begin(peers: Iterable<NodeId>, roundTripMs: number): void {
    this.#missing = new Set(peers);
    this.#deadline.set(MAX_WAIT_MS + 2 * roundTripMs);
    this.#finishIfComplete();
  }

  /** Cancels the wait, for example because the connection dropped again. */
  interrupt(): void {
    this.#missing = undefined;
    this.#deadline.cancel();
  }

  /** Stops waiting for a peer, because it sent a frame or is down. */
  markSeen(node: NodeId): void {
    if (this.#missing?.delete(node) === true) this.#finishIfComplete();
  }

  #finishIfComplete(): void {
    if (this.#missing?.size !== 0) return;
    this.interrupt();
    this.#onDone();
  }
}
