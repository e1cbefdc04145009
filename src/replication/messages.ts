import { MalformedError } from "../kernel/errors/malformed.ts";
import { type Field, flag, list, nat, text, trailing, tuple, type Variants } from "../wire/schema.ts";
import { MAX_TABLE_KEYS, OPERATIONS_PER_MESSAGE } from "./limits.ts";

/** An operation and its sequence number in its owner's log. */
export interface SequencedOp<Op> {
  readonly sequence: number;
  readonly operation: Op;
}

/** The names and groups to which a node limits the snapshots that it fetches. */
export interface TableKeys {
  readonly names: readonly string[];
  readonly groups: readonly string[];
}

const keys = list(text, MAX_TABLE_KEYS);

/** Part of a snapshot. */
export interface SnapshotChunk<Op> {
  readonly id: number;
  /** The log position at which the snapshot was taken. */
  readonly upTo: number;
  readonly index: number;
  readonly last: boolean;
  /** True if the receiver should now send `snapshotMore` to request the next batch. */
  readonly pause: boolean;
  readonly entries: readonly SequencedOp<Op>[];
}

export type ReplicationMessage<Op> =
  /** Operations from sequence number `first` on. `answer` is true for a reply to `need`, and false for a broadcast of new writes. */
  | {
      readonly kind: "operations";
      readonly scope: string;
      readonly first: number;
      readonly answer: boolean;
      readonly operations: readonly Op[];
    }
  | {
      readonly kind: "need";
      readonly scope: string;
      readonly after: number;
      readonly snapshot: boolean;
      /** Nodes of 0.9.0 ignore it, and send all entries. */
      readonly only: TableKeys | undefined;
    }
  | ({ readonly kind: "snapshot"; readonly scope: string } & SnapshotChunk<Op>)
  | { readonly kind: "snapshotMore"; readonly scope: string; readonly id: number; readonly next: number };

/** Unrolled tuple codec for snapshot entries, for speed: a snapshot can have a million of them. */
function written<Op>(operation: Field<Op>): Field<SequencedOp<Op>> {
  return {
    read(wire) {
      if (!Array.isArray(wire)) throw new MalformedError("an entry that is not a tuple");
      return { sequence: nat.read(wire[0]), operation: operation.read(wire[1]) };
    },
    write: (entry) => [entry.sequence, operation.write(entry.operation)],
  };
}

/** Returns the wire formats of `ReplicationMessage`, for the message table. */
export function replicationMessages<Op>(operation: Field<Op>) {
  return {
    operations: [
      20,
      { scope: text, first: nat, answer: flag, operations: list(operation, OPERATIONS_PER_MESSAGE) },
    ],
    need: [
      21,
      { scope: text, after: nat, snapshot: flag, only: trailing(tuple({ names: keys, groups: keys })) },
    ],
    snapshot: [
      22,
      {
        scope: text,
        id: nat,
        upTo: nat,
        index: nat,
        last: flag,
        pause: flag,
        entries: list(written(operation), OPERATIONS_PER_MESSAGE),
      },
    ],
    snapshotMore: [23, { scope: text, id: nat, next: nat }],
  } as const satisfies Variants;
}
