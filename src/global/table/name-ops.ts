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
  text,
  trailing,
  tuple,
  type Variants,
  value,
} from "../../wire/schema.ts";
import type { EntryRef } from "./name-entry.ts";

/**
 * Why a registration was superseded: it was taken over or transferred, or it lost a clash. With `clashFreed` the verdict kept no
 * contender and the process is notified; `clashDropped` is the same without a notice. `ended` means that its own node ended it,
 * which an arbiter passes on to the next claimer of the name.
 */
export type SupersededHow =
  | "takenOver"
  | "clashExit"
  | "clashNotify"
  | "clashFreed"
  | "clashDropped"
  | "ended";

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
export interface Takeover {
  /** When it was called, on the caller's clock. */
  readonly stamp: Stamp;
  readonly caller: NodeId;
}

/** Log operation that creates or rewrites a node's entry for a name. */
export interface NamePut {
  readonly kind: "namePut";
  readonly name: string;
  /** Sequence number of the operation that created the registration, or 0 if this operation creates it. */
  readonly id: number;
  /** Serial of the process. 0 marks a tombstone, which is kept only for the registrations that it supersedes. */
  readonly serial: number;
  readonly meta: Value;
  readonly stamp: Stamp;
  /** The claim that an arbiter granted for the registration, or 0 if none was needed. */
  readonly claim: number;
  readonly supersedes: readonly Superseded[];
  /** For a tombstone, why the registration ended. */
  readonly reason: NameEnd | undefined;
  /** The clash that this write settles or, in a snapshot, that the entry won. Only for watchers; not part of the state. */
  readonly settled: SettledClash | undefined;
  /** For a tombstone, the registration that replaced it, as in `NameDrop`. */
  readonly successor: Successor | undefined;
  /** See `NameDrop.ended`. */
  readonly ended: readonly EntryRef[] | undefined;
  /** For a tombstone, the serial of the process that held the name, to notify holders it took the name from. 0 if not needed. */
  readonly was: number;
  /** Nodes of 0.9.0 neither write nor read it. So it must not affect which holder a table shows. */
  readonly takeover: Takeover | undefined;
}

/** Log operation that removes a node's entry for a name. */
export interface NameDrop {
  readonly kind: "nameDrop";
  readonly name: string;
  readonly reason: NameEnd;
  /** The registration that replaced this one. Readers show it at once, so they see no gap if the drop arrives first. */
  readonly successor: Successor | undefined;
  /**
   * Registrations of the name whose end the writer has read in their owners' logs, and that are no longer superseded. Nodes that
   * have not read that far must not show them again.
   */
  readonly ended: readonly EntryRef[] | undefined;
}

export interface Successor {
  readonly owner: NodeId;
  readonly id: number;
  /** Sequence number of the entry's last write, which may be later than `id`. */
  readonly sequence: number;
  readonly serial: number;
  readonly meta: Value;
  readonly stamp: Stamp;
  readonly supersedes: readonly Superseded[];
  readonly takeover?: Takeover | undefined;
}

export type NameEnd =
  | { readonly kind: "released" }
  | { readonly kind: "takenOver"; readonly by: Pid }
  | { readonly kind: "ended"; readonly reason: ExitReason };

/** A clash and its verdict, as replicated to every node. */
export interface SettledClash {
  readonly contenders: readonly SettledContender[];
  /** Undefined if the verdict kept no contender. */
  readonly winner: Pid | undefined;
  readonly losers: "exit" | "notify" | "none";
}

interface SettledContender {
  readonly pid: Pid;
  readonly meta: Value;
  readonly stamp: Stamp;
  readonly revision: number;
}

export type NameOperation = NamePut | NameDrop | ProcessExit;

/** Maximum contenders in one clash, and maximum registrations that one entry supersedes. There is at most one per node. */
export const MAX_CONTENDERS = 10_000;

/** No process has this serial number. */
export const TOMBSTONE_SERIAL = 0;

const HOWS: readonly SupersededHow[] = [
  "takenOver",
  "clashExit",
  "clashNotify",
  "clashFreed",
  "clashDropped",
  "ended",
];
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

const losers: Field<SettledClash["losers"]> = {
  read: (wire) => LOSERS[nat.read(wire)] ?? "none",
  write: (how) => LOSERS.indexOf(how),
};

export const supersedes = list(superseded, MAX_CONTENDERS);

const nameEnd: Field<NameEnd> = oneOf({
  released: [0, {}],
  takenOver: [1, { by: pid }],
  ended: [2, { reason: exitReason }],
});

const settledClash: Field<SettledClash> = tuple({
  contenders: list(tuple({ pid, meta: value, stamp, revision: nat }), MAX_CONTENDERS),
  winner: optional(pid),
  losers,
});

export const takeover: Field<Takeover> = tuple({ stamp, caller: nodeId });
const maybeTakeover = optional(takeover);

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
    ...(next.takeover === undefined ? [] : [takeover.write(next.takeover)]),
  ],
});

const ended = optional(list(tuple({ owner: nodeId, id: nat }), MAX_CONTENDERS));

export const nameOperations = {
  namePut: [
    0,
    {
      name: text,
      id: nat,
      serial: nat,
      meta: value,
      stamp,
      claim: nat,
      supersedes,
      reason: optional(nameEnd),
      settled: optional(settledClash),
      successor,
      ended,
      was: nat,
      takeover: trailing(takeover),
    },
  ],
  nameDrop: [
    1,
    {
      name: text,
      reason: nameEnd,
      successor,
      ended,
    },
  ],
} as const satisfies Variants;

/** A tombstone has no process. It is kept for the registrations that it supersedes. */
export function isTombstone(entry: Pick<NamePut, "serial">): boolean {
  return entry.serial === TOMBSTONE_SERIAL;
}
