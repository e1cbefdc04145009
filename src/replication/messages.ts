import { MalformedError } from "../kernel/errors/malformed.ts";
import {
  type Field,
  flag,
  list,
  nat,
  text,
  trailing,
  tuple,
  type UnionOf,
  type Variants,
} from "../wire/schema.ts";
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

export type ReplicationMessage<Op> = UnionOf<ReturnType<typeof replicationMessages<Op>>>;

/** Part of a snapshot. */
export type SnapshotChunk<Op> = Omit<Extract<ReplicationMessage<Op>, { kind: "snapshot" }>, "kind" | "scope">;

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
    /** Operations from sequence number `first` on. `answer` is true for a reply to `need`, and false for a broadcast of new writes. */
    operations: [
      20,
      { scope: text, first: nat, answer: flag, operations: list(operation, OPERATIONS_PER_MESSAGE) },
    ],
    /** Asks for the operations after a position, or for a snapshot. `only` limits that to some names and groups. */
    need: [
      21,
      { scope: text, after: nat, snapshot: flag, only: trailing(tuple({ names: keys, groups: keys })) },
    ],
    snapshot: [
      22,
      {
        scope: text,
        id: nat,
        /** The log position at which the snapshot was taken. */
        upTo: nat,
        index: nat,
        last: flag,
        /** True if the receiver should now send `snapshotMore` to request the next batch. */
        pause: flag,
        entries: list(written(operation), OPERATIONS_PER_MESSAGE),
      },
    ],
    snapshotMore: [23, { scope: text, id: nat, next: nat }],
  } as const satisfies Variants;
}
