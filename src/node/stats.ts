import type { ObjectStats } from "../objects/counts.ts";
import type { MessageCounts } from "../runtime/counts.ts";
import type { CallStats } from "../runtime/metrics.ts";
import type { DropCause } from "../wire/frame-gate.ts";

/** A node's counters (since its start) and current sizes. It is plain data that can be sent, printed and compared. */
export interface NodeStats {
  readonly frames: {
    readonly sent: number;
    readonly received: number;
    readonly bytesSent: number;
    readonly bytesReceived: number;
    /** Incoming frames that were rejected, by cause. */
    readonly dropped: Readonly<Record<DropCause, number>>;
  };
  readonly messages: Readonly<MessageCounts>;
  /** The calls that this node has made to processes and to objects, with the codes of the errors that their callers got. */
  readonly calls: { readonly process: CallStats; readonly object: CallStats };
  readonly outbound: {
    /** Bytes that the bus has not confirmed. */
    readonly queuedBytes: number;
  };
  /** Stats on this node's strict names and the lease servers. All zero without the `leases` option. */
  readonly leases: LeaseStats;
  readonly processes: number;
  /** Messages waiting in mailboxes. */
  readonly mailboxes: number;
  /** This and the next five fields are the current usage of the limits with the same names. */
  readonly inboundBytes: number;
  readonly pendingBytes: number;
  readonly tableBytes: number;
  readonly logBytes: number;
  readonly pendingCalls: number;
  readonly pendingRequests: number;
  /** The pending requests that wait for a name (strict or not) to become free or to get a holder. */
  readonly awaitingNames: number;
  readonly monitors: number;
  readonly watches: number;
  /** Topic subscriptions. */
  readonly subscriptions: number;
  /** How many singletons this node is a candidate for (`standing`), and how many of them run here. */
  readonly singletons: { readonly standing: number; readonly running: number };
  readonly objects: ObjectStats;
  /** How often the reader of a watch fell behind. */
  readonly resyncs: number;
  /** Reconnects of the bus. */
  readonly reconnects: number;
  /** How often a resolver threw or returned no verdict. */
  readonly resolverErrors: number;
  /** Internal errors of Rollcall. Please report it if this is not zero. */
  readonly bugs: number;
  /** The longest stall of the event loop, in milliseconds, measured by how late timers fired. */
  readonly worstStallMs: number;
  /** The state machine's counters and sizes: membership, names, groups, repairs, clashes. */
  readonly cluster: Readonly<Record<string, number>>;
}

/** The lease section of `NodeStats`: current sizes, and counters since the node's start. */
export interface LeaseStats {
  /** The number of lease servers. 0 without the `leases` option. */
  readonly servers: number;
  /** The number of servers that can vote now. While it is below `needed`, strict names are not available. */
  readonly reached: number;
  /** The number of servers that form a majority. */
  readonly needed: number;
  /** Strict names that processes of this node hold. */
  readonly held: number;
  /** Pending `register` calls. `waiting` counts those of them that were made with `wait`. */
  readonly registering: number;
  readonly waiting: number;
  /** Pending `lookup` calls. */
  readonly lookups: number;
  /** Requests sent to lease servers. */
  readonly requests: number;
  readonly granted: number;
  /** Leases that were lost because a majority no longer confirmed them. */
  readonly lost: number;
  /** Leases released by `release()`, by the exit of their process, or by stopping the node. */
  readonly released: number;
  /** `register` and `lookup` calls that did not reach a majority. */
  readonly noQuorum: number;
  /** Warnings about lease servers that were written to the log. */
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
