import { MalformedError } from "../kernel/malformed.ts";
import { quote } from "../kernel/quote.ts";
import { callChain, circleField } from "./call-chain.ts";
import { REPEATED_FAMILY, type Stream } from "./frame.ts";
import { exitReason } from "./reason.ts";
import {
  bytes,
  defineMessages,
  type Field,
  float,
  type MessageOf,
  nat,
  optional,
  pid,
  text,
  tuple,
} from "./schema.ts";
import { trace } from "./trace-wire.ts";

/** Why a call was not answered, where it was not the caller that gave up. */
export type FailureCause =
  /** The process has ended, or ended before it answered. */
  | "noSuchProcess"
  /** It was refused at a limit, and has not begun. */
  | "mailboxFull"
  /** It does not hold the strict name that was called: the handler was not run. */
  | "notHolder"
  /** The handler threw, or gave what cannot be sent. */
  | "threw"
  /** It is busy with what led to this very call. */
  | "circle";

const CAUSES: readonly FailureCause[] = ["noSuchProcess", "mailboxFull", "threw", "notHolder", "circle"];

const failureCause: Field<FailureCause> = {
  read(wire) {
    const held = CAUSES[nat.read(wire)];
    if (held !== undefined) return held;
    throw new MalformedError(`${quote(wire)} instead of the number of a cause`);
  },
  write: (held) => CAUSES.indexOf(held),
};

/** Only for the holder of this strict name. */
const scopedName = tuple({ scope: text, name: text });

/** What processes say to each other, where each message is different: the segments of family `USER_FAMILY`. Payloads are encoded values. */
export const userMessages = defineMessages({
  /** To the process of that serial on the receiving node. */
  call: [
    91,
    {
      to: nat,
      call: nat,
      timeoutMs: nat,
      payload: bytes,
      from: optional(pid),
      holding: optional(scopedName),
      /** On the sender's monotonic clock, which the receiver knows from its heartbeats. */
      sentAtMs: optional(float),
      chain: callChain,
    },
  ],
  reply: [92, { call: nat, payload: bytes }],
  /**
   * `limit` and `mailbox`: the name and value of the limit, for `mailboxFull`; nodes that do not know `limit` report every such
   * refusal as a full mailbox. `reason` and `trace`: what the handler threw, for `threw`. `circle`: who waits for whom.
   */
  failure: [
    93,
    {
      call: nat,
      cause: failureCause,
      mailbox: optional(nat),
      reason: optional(exitReason),
      trace: optional(trace),
      circle: circleField,
      limit: optional(text),
    },
  ],
  /** Its caller has given up: not to be begun any more. */
  takenBack: [95, { call: nat }],
  /** It came so late that its caller seemed to have given up, and was not begun. */
  tooLate: [96, { call: nat }],
  /** In front of a call that is sent again, since its caller still waits: the sender's clock had stood still. */
  clockStood: [97, {}],
  /** The call is about to time out behind this slow callback. Nodes that do not know the message count it as unknown. */
  blocked: [98, { call: nat, by: text }],
});

export type UserMessage = MessageOf<typeof userMessages>;

/** What the messages of a segment of family `REPEATED_FAMILY` have in common; each payload is an encoded value. */
export const preludes = defineMessages({
  send: [90, { to: nat, from: optional(pid), holding: optional(scopedName) }],
  /** To every member of the group on the receiving node. */
  group: [94, { scope: text, group: text, from: optional(pid), except: optional(pid) }],
});

export type Prelude = MessageOf<typeof preludes>;

/** A stream of messages that differ in their payloads only. */
export function repeatedStream(prelude: Prelude): Stream {
  return { family: REPEATED_FAMILY, prelude: preludes.encode(prelude) };
}
