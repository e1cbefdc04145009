import type { NodeId } from "../../kernel/ids.ts";
import { type Clock, monotonicNow } from "../../kernel/time/clock.ts";
import type { NodeMachinePort } from "../../machine/types.ts";

/** Callers share one reading for this long, because it visits every node. */
const REUSE_MS = 100;

/** Adapts waits for other nodes to the distance of the farthest one. */
export class RoundTrips {
  readonly #clock: Clock;
  readonly #machine: Pick<NodeMachinePort, "nodes" | "roundTripMs">;
  #longestMs = 0;
  #readAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, machine: Pick<NodeMachinePort, "nodes" | "roundTripMs">) {
    this.#clock = clock;
    this.#machine = machine;
  }

  /** The measured round trip to the farthest node. 0 if this node is alone. */
  get longestMs(): number {
    const nowMs = monotonicNow(this.#clock);
    if (nowMs - this.#readAtMs >= REUSE_MS) {
      this.#readAtMs = nowMs;
      this.#longestMs = Math.max(0, ...this.#machine.nodes().map(({ id }) => this.#machine.roundTripMs(id)));
    }
    return this.#longestMs;
  }

  /** Returns the measured round trip to one node. */
  to(node: NodeId): number {
    return this.#machine.roundTripMs(node);
  }

  /** Returns how long to wait for other nodes: `minMs`, or that many round trips if they take longer. */
  waitMs({ minMs, roundTrips }: PeerWait): number {
    return Math.max(minMs, roundTrips * this.longestMs);
  }
}

/** The limit of a wait for other nodes. */
interface PeerWait {
  readonly minMs: number;
  readonly roundTrips: number;
}
