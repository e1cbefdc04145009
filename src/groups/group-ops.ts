import { MalformedError } from "../kernel/errors/malformed.ts";
import type { ProcessExit } from "../replication/process-exit.ts";
import {
  type Field,
  flag,
  nat,
  type RecordOf,
  type Shape,
  text,
  trailing,
  type Variants,
  value,
} from "../wire/schema.ts";

/** An integer of at least 1. Serials start at 1, and a member has joined at least once. */
const positive: Field<number> = {
  read(wire) {
    const number = nat.read(wire);
    if (number === 0) throw new MalformedError("0 instead of a whole number from 1");
    return number;
  },
  write: (number) => number,
};

/** Log operation with a member's complete state. It creates the member or overwrites its previous state. */
export const memberPut = {
  group: text,
  serial: positive,
  meta: value,
  joins: positive,
} as const satisfies Shape;

/** Log operation that removes a member, which has left as often as it joined. `isShutdown` is set if a drain made it leave. */
export const memberDrop = {
  group: text,
  serial: positive,
  isShutdown: trailing(flag),
} as const satisfies Shape;

/** Wire formats of the group operations in a node's log, for the union of all operations. */
export const groupOperations = {
  memberPut: [3, memberPut],
  memberDrop: [4, memberDrop],
} as const satisfies Variants;

export type MemberPut = { readonly kind: "memberPut" } & RecordOf<typeof memberPut>;

export type MemberDrop = { readonly kind: "memberDrop" } & RecordOf<typeof memberDrop>;

/** A node's change to its own members. The process is identified by serial only, since the log identifies its node. */
export type GroupOperation = MemberPut | MemberDrop | ProcessExit;
