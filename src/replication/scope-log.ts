import type { NodeId } from "../kernel/ids.ts";

/** Access to the replicated logs of one scope, as applied on this node. */
export interface ScopeLog<Op> {
  readonly scope: string;
  /** Returns how far the owner's log is applied, or 0 if this node does not follow it. */
  positionOf(owner: NodeId): number;
  isSynced(owner: NodeId): boolean;
  /** True if the node is a peer that is up or suspected and has the scope open. False for this node itself. */
  follows(node: NodeId): boolean;
  /** Appends an operation to this node's log, applies it locally, and returns its sequence number. */
  write(operation: Op): number;
}
