import type { NodeId, Pid } from "../kernel/ids.ts";
import type { Stamp } from "../kernel/time/hybrid-logical-clock.ts";

/** A resolver is a function, and cannot be sent. In a transfer, the new holder's node finds its own copy by a key. */
export interface ResolverKeys {
  /**
   * Returns the key for a name's resolver, or undefined if that is the scope's.
   *
   * @param held the key with which the name came to this node, if `resolver` is 0
   * @param preferred a key to return if it stands for that resolver
   */
  keyOf(scope: string, resolver: number, held?: string, preferred?: string): string | undefined;
  /** True if this node has a resolver for the key, or the process waits for the name with one. */
  has(scope: string, key: string, name: string, pid: Pid): boolean;
}

/** Node-level queries for the state machines inside a node. Created once by `NodeMachine` and shared. */
export interface NodeContext {
  readonly self: NodeId;
  /** True if this node fetches only some names and groups. */
  readonly isPartial?: boolean;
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
  readonly resolvers?: ResolverKeys | undefined;
}
