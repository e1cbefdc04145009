import type { NodeId, Pid } from "../kernel/ids.ts";
import type { Stamp } from "../kernel/time/hybrid-logical-clock.ts";

/** Node-level queries for the state machines inside a node. Created once by `NodeMachine` and shared. */
export interface NodeContext {
  readonly self: NodeId;
  /** True if the pid is a live process of this node. */
  isAlive(pid: Pid): boolean;
  isSuspect(node: NodeId): boolean;
  /** True if the node is known to be down or to have left. */
  isGone(node: NodeId): boolean;
  /** The measured round trip to a peer, for `retryDelayMs`. 0 if it is unknown. */
  roundTripMs(node: NodeId): number;
  /** When the path to a peer last came back after an interruption, on the monotonic clock. */
  resumedAtMs(node: NodeId): number;
  /** True while this node is starting, and has time left to wait for suspected nodes. */
  isStarting(): boolean;
  busConnected(): boolean;
  nextStamp(): Stamp;
}
