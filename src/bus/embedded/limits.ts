/** Limits of the embedded broker. It serves one machine, so they guard against mistakes rather than load. */
export interface BrokerLimits {
  /** Maximum message size, including headers. It fits the largest frame, because the host does not know other nodes' limits. */
  readonly maxPayload: number;
  /** Maximum length of a protocol line, without the payload. Same as in NATS. */
  readonly controlLineBytes: number;
  /**
   * Maximum bytes buffered for a client that does not read, before it is disconnected. Same as in NATS. This bounds the host's
   * memory. With a lower value, a client that stalls for a second under load would lose its connection.
   */
  readonly pendingBytes: number;
  /**
   * Maximum number of clients that have proved the key. More than the nodes that one machine runs. As many more may be in their
   * handshake, as all are after a takeover.
   */
  readonly clients: number;
  /**
   * How long a client may take to prove the key, in milliseconds. Longer than any client's connect timeout, so it affects only
   * clients that never will.
   */
  readonly connectMs: number;
  /** More than the topics and presences that a node can hold with its default limits. */
  readonly subscriptionsPerClient: number;
}

export const BROKER_LIMITS: BrokerLimits = {
  maxPayload: 8 * 1_048_576,
  controlLineBytes: 4_096,
  pendingBytes: 64 * 1_048_576,
  clients: 1_000,
  connectMs: 5_000,
  subscriptionsPerClient: 4_000_000,
};
