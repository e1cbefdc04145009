/** The client's id for a join or a message. Replies echo it. */
export type Ref = string | number | null;

/** A message from a client, over either transport. */
export interface ClientMessage {
  readonly joinRef: Ref;
  readonly ref: Ref;
  readonly topic: string;
  readonly event: string;
  /** Parsed JSON. */
  readonly payload: unknown;
  /** How much it counts against `limits.inboundMessages`. Default: 1. */
  readonly weight?: number;
  /** The number of JSON values in its frame. */
  readonly values?: number;
  /** How much a join counts against the node's `JoinBudget`. Default: 0. */
  readonly paramsBytes?: number;
  /** How long it waited for the budget of its connection. */
  readonly queuedMs?: number;
}

/** A message to a client. `json` is the encoded response or payload. */
export type ServerMessage =
  | {
      readonly kind: "reply";
      readonly joinRef: Ref;
      readonly ref: Ref;
      readonly topic: string;
      readonly status: "ok" | "error";
      readonly json: string;
    }
  /** With a null `joinRef`, it is a broadcast. */
  | {
      readonly kind: "push";
      readonly joinRef: Ref;
      readonly topic: string;
      readonly event: string;
      readonly json: string;
    }
  | { readonly kind: "closed"; readonly joinRef: Ref; readonly topic: string }
  | { readonly kind: "crashed"; readonly joinRef: Ref; readonly topic: string };

/** A text frame to a client. A frame for many clients is encoded as UTF-8 once. */
export type Frame = string | Buffer;
