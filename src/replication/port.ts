import type { NodeId } from "../kernel/ids.ts";
import type { ReplicationMessage, SequencedOp, TableKeys } from "./messages.ts";

/** Connects replication to the scope's tables and to the network. All methods are called synchronously, within the step. */
export interface ReplicationPort<Op> {
  /** Set if this node fetches only these entries. */
  readonly only?: TableKeys | undefined;
  apply(owner: NodeId, sequence: number, operation: Op): void;
  reset(owner: NodeId, entries: readonly SequencedOp<Op>[]): void;
  /** Applies one part of a snapshot from an owner that had no entries here before the snapshot. */
  applySnapshotPart(owner: NodeId, entries: readonly SequencedOp<Op>[], isLast: boolean): void;
  /** Returns a snapshot of this node's entries. Later operations do not affect it. */
  ownEntries(only: TableKeys | undefined): readonly SequencedOp<Op>[];
  digestOf(owner: NodeId): number;
  /** Returns the approximate size of an operation on the wire, in bytes. */
  sizeOf(operation: Op): number;
  /** Returns the approximate memory that an operation retains, in bytes. */
  memoryOf(operation: Op): number;
  /** Returns the operation without references to objects of the program. */
  toLogged?(operation: Op): Op;
  /** Returns the table's existing copy of a snapshot entry, if any, so that an incoming snapshot uses memory only for changes. */
  deduplicate(owner: NodeId, entry: SequencedOp<Op>): SequencedOp<Op>;
  send(to: NodeId, message: ReplicationMessage<Op>): void;
  broadcast(message: ReplicationMessage<Op>): void;
  /** Signals that the log of `owner` is now applied further. */
  advanced(owner: NodeId): void;
  /** Signals that an operation was written and needs a `flush` to reach the other nodes. */
  unsent(operation: Op): void;
}
