import type { NodeId } from "../../kernel/ids.ts";
import { type Clock, monotonicNow } from "../../kernel/time/clock.ts";
import type { NodeMachine } from "../../machine/node-machine.ts";

/** Callers share one reading for this long, because it visits every node. */
const REUSE_MS = 100;
/** Each of two busy nodes reads after one job, and sends after the next. */
const JOBS_PER_ROUND_TRIP = 4;

/** Adapts waits for other nodes to the distance of the farthest one. */
export class RoundTrips {
  readonly #clock: Clock;
  readonly #machine: Pick<NodeMachine, "jobMsOf" | "nodes" | "ownJobMs" | "roundTripMs">;
  #longestMs = 0;
  #jobMs = 0;
  #readAtMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock, machine: Pick<NodeMachine, "jobMsOf" | "nodes" | "ownJobMs" | "roundTripMs">) {
    this.#clock = clock;
    this.#machine = machine;
  }

  /** The measured round trip to the farthest node. 0 if this node is alone. */
  get longestMs(): number {
    this.#read();
    return this.#longestMs;
  }

  /** What the jobs of busy nodes, this one included, can add to a round trip. */
  get busyMs(): number {
    this.#read();
    return JOBS_PER_ROUND_TRIP * this.#jobMs;
  }

  /** Returns the measured round trip to one node. */
  to(node: NodeId): number {
    return this.#machine.roundTripMs(node);
  }

  /** Returns how long to wait for other nodes: `minMs`, or that many round trips if they take longer. */
  waitMs({ minMs, roundTrips }: PeerWait): number {
    return Math.max(minMs, roundTrips * this.longestMs);
  }

  #read(): void {
    const nowMs = monotonicNow(this.#clock);
    if (nowMs - this.#readAtMs < REUSE_MS) return;
    const nodes = this.#machine.nodes();
    this.#readAtMs = nowMs;
    this.#longestMs = Math.max(0, ...nodes.map(({ id }) => this.#machine.roundTripMs(id)));
    this.#jobMs = Math.max(this.#machine.ownJobMs(), ...nodes.map(({ id }) => this.#machine.jobMsOf(id)));
  }
}

/** The limit of a wait for other nodes. */
interface PeerWait {
  readonly minMs: number;
  readonly roundTrips: number;
}
