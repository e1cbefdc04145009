import type { ExitReason } from "../kernel/exit-reason.ts";
import type { NodeId, Pid } from "../kernel/ids.ts";

/** One process in one group. Later changes do not affect it. */
export interface Member<Meta = unknown> {
  readonly pid: Pid;
  /** The member's metadata. Read-only, like that of a `Registration`. */
  readonly meta: Meta;
  readonly node: NodeId;
  /** Number of joins minus number of leaves, at least 1. The member is listed only once regardless. */
  readonly joins: number;
}

/** An event for a watcher of groups: first the current state, then every change in the order in which this node applied it. */
export type GroupEvent<Meta = unknown> =
  | { readonly kind: "state" | "resync"; readonly groups: ReadonlyMap<string, readonly Member<Meta>[]> }
  | { readonly kind: "joined" | "updated"; readonly group: string; readonly member: Member<Meta> }
  | {
      readonly kind: "left";
      readonly group: string;
      readonly member: Member<Meta>;
      readonly reason: ExitReason | { readonly kind: "released" };
    };
