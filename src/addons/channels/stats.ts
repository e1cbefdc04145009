const NONE_CLOSED = {
  disconnected: 0,
  displaced: 0,
  expired: 0,
  flooding: 0,
  idle: 0,
  malformed: 0,
  restart: 0,
  slow: 0,
  tooLarge: 0,
};

/** Why the server closes a connection. Each transport has its own way to tell the client. */
export type CloseCause = keyof typeof NONE_CLOSED;

/** Why the server refuses a connection, a join or an event. */
export type RefusalCause =
  /** A connection from a page that `origins` does not allow. */
  | "origin"
  /** A connection with a protocol version other than 2, or with an invalid WebSocket handshake. */
  | "version"
  /** A connection that `connect` refused or failed to answer, or whose user has expired or was disconnected meanwhile. */
  | "connect"
  /** A connection over `limits.sockets`, while memory is short, or while draining. */
  | "full"
  /** A join of an unknown topic, or an event for a topic that the client has not joined. */
  | "topic"
  /** A join over `limits.channels`. */
  | "channels"
  /** A join that `join` refused or whose parameters did not fit, or a live channel whose read refused. */
  | "join"
  /** An unknown event, an invalid input or a binary frame. */
  | "event"
  /** An event, a join or a renewal that was over the budget of its connection or user. */
  | "rate"
  /** A long-polling request with an unknown session or method, or one that found no room or took too long. */
  | "request";

/** Counters since `createChannels`. */
export interface Counts {
  readonly refused: Record<RefusalCause, number>;
  readonly closed: Record<CloseCause, number>;
  /** Joins, handlers, pushes and broadcasts that failed on the server. The log has the causes. */
  errors: number;
  /** How often a client's frames began to wait for its budget, or for `inboundMessages`. */
  pauses: number;
  /** Current joins of all clients. */
  channels: number;
}

/** The current sizes and the counters of one node. */
export interface ChannelStats extends Readonly<Counts> {
  readonly webSockets: number;
  readonly longPolls: number;
  /** Topics without history that have a client on this node. */
  readonly topics: number;
  /** Topics with history that this node mirrors. */
  readonly histories: number;
  /** Distinct reads of live objects that this node watches. */
  readonly liveValues: number;
}

export function zeroCounts(): Counts {
  return {
    refused: {
      origin: 0,
      version: 0,
      connect: 0,
      full: 0,
      topic: 0,
      channels: 0,
      join: 0,
      event: 0,
      rate: 0,
      request: 0,
    },
    closed: { ...NONE_CLOSED },
    errors: 0,
    pauses: 0,
    channels: 0,
  };
}
