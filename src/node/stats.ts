import type { ObjectStats } from "../objects/counts.ts";
import type { MessageCounts } from "../runtime/counts.ts";
import type { DropCause } from "../wire/frame-gate.ts";

/** Counts since the start of a node, and sizes now. Plain data: it can be sent, printed and compared. */
export interface NodeStats {
  readonly frames: {
    readonly sent: number;
    readonly received: number;
    readonly bytesSent: number;
    readonly bytesReceived: number;
    /** Frames that were not let in, by cause. */
    readonly dropped: Readonly<Record<DropCause, number>>;
  };
  readonly messages: Readonly<MessageCounts>;
  readonly outbound: {
    /** Bytes that the bus has not confirmed. */
    readonly queuedBytes: number;
  };
  /** The strict names of this node's processes, and the lease servers. Zeros without `leases`. */
  readonly leases: LeaseStats;
  readonly processes: number;
  /** Messages waiting in mailboxes. */
  readonly mailboxes: number;
  /** What counts against the limits of these names. */
  readonly inboundBytes: number;
  readonly pendingBytes: number;
  readonly tableBytes: number;
  readonly logBytes: number;
  readonly pendingCalls: number;
  readonly pendingRequests: number;
  /** Those of them that wait until a name is free, strict or not, or has a holder. */
  readonly awaitingNames: number;
  readonly monitors: number;
  readonly watches: number;
  /** To topics. */
  readonly subscriptions: number;
  /** Those that this node takes part in, and those of them that run here. */
  readonly singletons: { readonly standing: number; readonly running: number };
  readonly objects: ObjectStats;
  /** How often the reader of a watch fell behind. */
  readonly resyncs: number;
  /** Reconnects of the bus. */
  readonly reconnects: number;
  /** Resolvers that threw, or gave no verdict. */
  readonly resolverErrors: number;
  /** Broken rules of this library: please report it. */
  readonly bugs: number;
  /** The longest that the event loop has stood still, in milliseconds, as its timers saw it. */
  readonly worstStallMs: number;
  /** The machine's own counts and sizes: membership, names, groups, repairs, clashes. */
  readonly cluster: Readonly<Record<string, number>>;
}

/** The leases of one node, in `NodeStats`: sizes now, and counts since the start. */
export interface LeaseStats {
  /** How many lease servers there are: 0 without `leases`. */
  readonly servers: number;
  /** How many of them can be asked for votes now. Under `needed`: strict names are not to be had. */
  readonly reached: number;
  /** How many are a majority. */
  readonly needed: number;
  /** Strict names that processes of this node hold. */
  readonly held: number;
  /** `register` under way, and how many of these stand in line. */
  readonly registering: number;
  readonly waiting: number;
  /** `lookup` under way. */
  readonly lookups: number;
  /** Requests sent to lease servers. */
  readonly requests: number;
  readonly granted: number;
  /** Leases that could not be proven any more. */
  readonly lost: number;
  /** Leases given back, by `release()`, the end of the process or the stop of the node. */
  readonly released: number;
  /** `register` and `lookup` that did not reach a majority. */
  readonly noQuorum: number;
  /** What an operator should have seen in the log. */
  readonly warnings: number;
}

export const NO_LEASES: LeaseStats = {
  servers: 0,
  reached: 0,
  needed: 0,
  held: 0,
  registering: 0,
  waiting: 0,
  lookups: 0,
  requests: 0,
  granted: 0,
  lost: 0,
  released: 0,
  noQuorum: 0,
  warnings: 0,
};
