import type { ExitReason } from "../kernel/exit-reason.ts";
import type { NodeId, Pid } from "../kernel/ids.ts";
import type { NodeContext } from "../monitor/node-context.ts";
import type { Replication } from "../replication/replication.ts";
import type { TableChanges, TableEffect } from "../replication/table-event.ts";
import type { Clash } from "../resolve/types.ts";
import { ROUND_TRIPS_TO_TIMEOUT } from "./limits.ts";
import type { NameMessage } from "./messages.ts";
import type { NameOperation } from "./table/name-ops.ts";
import type { NameTable } from "./table/name-table.ts";
import type { NameAnswer, NameEvent, Notice } from "./types.ts";

/** Effects that the name machine asks the node to carry out. */
export type NameEffect =
  | { readonly kind: "send"; readonly to: NodeId; readonly message: NameMessage }
  | { readonly kind: "answer"; readonly request: number; readonly answer: NameAnswer }
  | { readonly kind: "exit"; readonly pid: Pid; readonly reason: ExitReason }
  | { readonly kind: "notify"; readonly pid: Pid; readonly notice: Notice }
  | TableEffect<"nameEvent", NameEvent>
  | {
      readonly kind: "nameEvents";
      readonly scope: string;
      readonly changes: TableChanges<TableEffect<"nameEvent", NameEvent>>;
    }
  | {
      readonly kind: "resolve";
      readonly clash: string;
      readonly resolver: number;
      /** The key of a resolver that runs instead of `resolver`, if this node has it. */
      readonly definition?: string | undefined;
      /** True if a `reregister` replaces a contender, unless the program has chosen a resolver. */
      readonly hasTakeover: boolean;
      readonly details: Clash;
    }
  | { readonly kind: "resolverTimedOut"; readonly scope: string; readonly name: string }
  /** No registration uses this resolver any more. */
  | { readonly kind: "forgetResolver"; readonly resolver: number };

export interface NameLimits {
  readonly arbiterTimeoutMs: number;
  readonly resolverMs: number;
  readonly namesPerNode: number;
}

export class NameCounts {
  clashes = 0;
  resolverRuns = 0;
  resolverFailures = 0;
  resolverTimeouts = 0;
  pins = 0;
  purged = 0;
  refused = 0;
  granted = 0;
}

/** Read-only view of the name table. Only `NameMachine` changes the table, when it applies a log or a node goes down. */
export type ReadableNameTable = Omit<
  NameTable,
  "apply" | "reset" | "applySnapshotPart" | "finishSnapshot" | "purge"
>;

/** State and services shared by all components of one scope's name machine. */
export interface NameContext {
  readonly node: NodeContext;
  readonly log: Pick<Replication<NameOperation>, "scope" | "positionOf" | "isSynced" | "follows" | "write">;
  readonly limits: NameLimits;
  readonly table: ReadableNameTable;
  readonly counts: NameCounts;
  /** The time of the current step. */
  readonly nowMs: number;
  emit(effect: NameEffect): void;
  /** Sends a message to a node. A message to this node is delivered before the step ends, but never during this call. */
  send(to: NodeId, message: NameMessage): void;
}

/** Reports that no registration uses this resolver any more. 0 stands for none. */
export function forgetResolver(context: NameContext, resolver: number): void {
  if (resolver !== 0) context.emit({ kind: "forgetResolver", resolver });
}

/** True if the peer is suspected and a command that started at `sinceMs` has already waited `arbiterTimeoutMs`. */
export function hasTimedOutOn({ limits, node, nowMs }: NameContext, peer: NodeId, sinceMs: number): boolean {
  return nowMs - sinceMs >= limits.arbiterTimeoutMs && node.isSuspect(peer);
}

/**
 * True if a wait for the peer has lasted `timeoutMs`. A distant peer gets longer while it seems healthy: giving up on an arbiter
 * whose reply is on its way would let two arbiters grant the same name.
 */
export function isOverdue(
  { limits, node }: NameContext,
  peer: NodeId,
  waitedMs: number,
  timeoutMs = limits.arbiterTimeoutMs,
): boolean {
  if (waitedMs < timeoutMs) return false;
  return (
    waitedMs >= ROUND_TRIPS_TO_TIMEOUT * node.roundTripMs(peer) ||
    node.isSuspect(peer) ||
    !node.busConnected()
  );
}
