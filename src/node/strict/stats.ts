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
  /** Warnings about lease servers, and about nodes that use other ones. */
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
