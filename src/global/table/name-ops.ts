import type { ExitReason } from "../../kernel/exit-reason.ts";
import type { NodeId, Pid } from "../../kernel/ids.ts";
import type { Stamp } from "../../kernel/time/hybrid-logical-clock.ts";
import type { Value } from "../../kernel/values/value.ts";
import type { ProcessExit } from "../../replication/process-exit.ts";
import { exitReason } from "../../wire/reason.ts";
import {
  type Field,
  list,
  nat,
  nodeId,
  oneOf,
  optional,
  partsOf,
  pid,
  stamp,
  type TypeOf,
  text,
  trailing,
  trailingFlag,
  tuple,
  type UnionOf,
  type Variants,
  value,
} from "../../wire/schema.ts";

/**
 * Why a registration was superseded: it was taken over or transferred, or it lost a clash. With `clashFreed` the verdict kept no
 * contender and the process is notified; `clashDropped` is the same without a notice. `ended` means that its own node ended it,
 * which an arbiter passes on to the next claimer of the name.
 */
export type SupersededHow = (typeof HOWS)[number];

/**
 * A superseded registration, identified by its node and the sequence number that created it. Logs of different nodes arrive in
 * any order; a node that has both a registration and one that supersedes it shows only the latter.
 */
export interface Superseded {
  readonly owner: NodeId;
  readonly id: number;
  readonly how: SupersededHow;
}

/** The `reregister` call that a registration stems from. It stays with the name in a transfer. */
export type Takeover = TypeOf<typeof takeover>;

/** A `Takeover` as an entry records it. `true` stands for the usual one, which the entry's owner called at the entry's stamp. */
export type RecordedTakeover = Takeover | true;

/** Log operation that creates or rewrites a node's entry for a name. */
export type NamePut = Extract<NameOperation, { kind: "namePut" }>;

/** Log operation that removes a node's entry for a name. */
export type NameDrop = Extract<NameOperation, { kind: "nameDrop" }>;

export interface Successor {
  readonly owner: NodeId;
  readonly id: number;
  /** Sequence number of the entry's last write, which may be later than `id`. */
  readonly sequence: number;
  readonly serial: number;
  readonly meta: Value;
  readonly stamp: Stamp;
  readonly supersedes: readonly Superseded[];
  readonly takeover?: RecordedTakeover | undefined;
}

export type NameEnd =
  | { readonly kind: "released"; readonly isEviction?: boolean }
  | { readonly kind: "takenOver"; readonly by: Pid }
  | { readonly kind: "ended"; readonly reason: ExitReason };

/** A clash and its verdict, as replicated to every node. */
export type SettledClash = TypeOf<typeof settledClash>;

export type NameOperation = UnionOf<typeof nameOperations> | ProcessExit;

/** Maximum contenders in one clash, and maximum registrations that one entry supersedes. There is at most one per node. */
export const MAX_CONTENDERS = 10_000;

/** No process has this serial number. */
export const TOMBSTONE_SERIAL = 0;

const HOWS = ["takenOver", "clashExit", "clashNotify", "clashFreed", "clashDropped", "ended"] as const;
const LOSERS = ["exit", "notify", "none"] as const;

/** Each takeover carries several, and `tuple` takes longer to loop over a shape's keys than to convert them. */
const superseded: Field<Superseded> = {
  read(wire) {
    const parts = partsOf(wire);
    return {
      owner: nodeId.read(parts[0]),
      id: nat.read(parts[1]),
      how: HOWS[nat.read(parts[2])] ?? "takenOver",
    };
  },
  write: ({ owner, id, how }) => [owner, id, HOWS.indexOf(how)],
};

const losers: Field<(typeof LOSERS)[number]> = {
  read: (wire) => LOSERS[nat.read(wire)] ?? "none",
  write: (how) => LOSERS.indexOf(how),
};

export const supersedes = list(superseded, MAX_CONTENDERS);

const nameEnd: Field<NameEnd> = oneOf({
  released: [0, { isEviction: trailingFlag }],
  takenOver: [1, { by: pid }],
  ended: [2, { reason: exitReason }],
});

export const contenders = list(tuple({ pid, meta: value, stamp, revision: nat }), MAX_CONTENDERS);

/** `winner` is undefined if the verdict kept no contender. */
const settledClash = tuple({ contenders, winner: optional(pid), losers });

/** `stamp` is when `reregister` was called, on the caller's clock. */
export const takeover = tuple({ stamp, caller: nodeId });

const recordedTakeover: Field<RecordedTakeover> = {
  read: (wire) => wire === true || takeover.read(wire),
  write: (held) => held === true || takeover.write(held),
};
const maybeTakeover = optional(recordedTakeover);

const successor = optional<Successor>({
  read(wire) {
    const parts = partsOf(wire);
    return {
      owner: nodeId.read(parts[0]),
      id: nat.read(parts[1]),
      sequence: nat.read(parts[2]),
      serial: nat.read(parts[3]),
      meta: value.read(parts[4]),
      stamp: stamp.read(parts[5]),
      supersedes: supersedes.read(parts[6]),
      takeover: maybeTakeover.read(parts[7]),
    };
  },
  write: (next) => [
    next.owner,
    next.id,
    next.sequence,
    next.serial,
    next.meta.bytes,
    next.stamp,
    supersedes.write(next.supersedes),
    ...(next.takeover === undefined ? [] : [recordedTakeover.write(next.takeover)]),
  ],
});

export const refs = list(tuple({ owner: nodeId, id: nat }), MAX_CONTENDERS);

/**
 * Registrations of the name whose end the writer has read in their owners' logs, and that are no longer superseded. Nodes that
 * have not read that far must not show them again.
 */
const ended = optional(refs);

export const nameOperations = {
  namePut: [
    0,
    {
      name: text,
      /** Sequence number of the operation that created the registration, or 0 if this operation creates it. */
      id: nat,
      /** Serial of the process. 0 marks a tombstone, which is kept only for the registrations that it supersedes. */
      serial: nat,
      meta: value,
      stamp,
      /** The claim that an arbiter granted for the registration, or 0 if none was needed. */
      claim: nat,
      supersedes,
      /** For a tombstone, why the registration ended. */
      reason: optional(nameEnd),
      /** The clash that this write settles or, in a snapshot, that the entry won. Only for watchers; not part of the state. */
      settled: optional(settledClash),
      /** For a tombstone, the registration that replaced it, as in `nameDrop`. */
      successor,
      ended,
      /** For a tombstone, the serial of the process that held the name, to notify holders it took the name from. 0 if not needed. */
      was: nat,
      /** It must not affect which holder a table shows, or the table would differ from those of 0.10.0. */
      takeover: trailing(recordedTakeover),
    },
  ],
  nameDrop: [
    1,
    {
      name: text,
      reason: nameEnd,
      /** The registration that replaced this one. Readers show it at once, so they see no gap if the drop arrives first. */
      successor,
      ended,
    },
  ],
} as const satisfies Variants;

/** A tombstone has no process. It is kept for the registrations that it supersedes. */
export function isTombstone(entry: Pick<NamePut, "serial">): boolean {
  return entry.serial === TOMBSTONE_SERIAL;
}
