import type { ExitReason } from "../kernel/exit-reason.ts";
import type { NodeId, Pid } from "../kernel/ids.ts";

/** A live node, as seen by this node. A `suspect` node has been silent for a while and was asked to respond; it may recover. */
export interface NodeView {
  readonly id: NodeId;
  readonly name: string;
  readonly state: "up" | "suspect";
  /** The scopes that the node has opened. */
  readonly scopes: readonly string[];
}

/**
 * An event for a watcher of nodes. `suspect` is followed by `up` if the node responds, or by `down`. `gap` says that messages
 * from the node may have been lost. A `resync` replaces unread events, so it counts as a `gap` too.
 *
 * The node of a `gap` need not be up. One follows `down`, unless the node has stopped and all its messages have arrived, or it was
 * a command of the CLI. When a node returns, a `gap` comes before any later message of that node is handled. It comes again once
 * that node knows this one's groups and subscriptions again, because its broadcasts skip this node until then. While broadcasts
 * skip this node because it is slow, `gap` repeats, and the last one follows the last skipped broadcast.
 */
export type NodeEvent =
  | { readonly kind: "state" | "resync"; readonly nodes: readonly NodeView[] }
  | { readonly kind: "up" | "suspect" | "gap"; readonly node: NodeView }
  | { readonly kind: "down"; readonly node: NodeView; readonly reason: ExitReason };

/** The notification that a monitor delivers, once, when its target ends. */
export interface Down {
  /** The process that ended. Absent if the target was a node, or a name that had no holder. */
  readonly pid?: Pid;
  readonly node: NodeId;
  readonly reason: ExitReason;
}
