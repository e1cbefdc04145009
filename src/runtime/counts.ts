import { DROP_CAUSES, type DropCause } from "../wire/frame-gate.ts";

/** What became of messages. */
export interface MessageCounts {
  /** Put into a mailbox of this node. */
  delivered: number;
  /** For a process or node that is dead or unknown, a name nobody holds, or a process without a handler. */
  undelivered: number;
  /** Not sent, and told to `onRefused`: too large, too much waits for the bus, or the node has stopped. */
  refused: number;
  /** Dropped, or refused if calls, at `limits.mailbox`, `mailboxBytes` or `inboundBytes`. */
  mailboxFull: number;
  /** Calls to processes and objects that were refused because they would not have been answered in time. */
  shedCalls: number;
  /** Throws of handlers where nobody waited for an answer, and of `onNotice`. */
  handlerErrors: number;
  /** Calls that were not begun because their caller had given up. */
  expiredCalls: number;
  /** Answers that nobody waited for any more. */
  lateReplies: number;
  /** Calls whose callers could not even be told that there is no answer: the outbound queue was full. */
  repliesDropped: number;
  /** Messages that came from a node before it was up here, and were not kept until it was. */
  tooEarly: number;
  /** Messages, in frames that were let in, that could not be read or claimed to be from elsewhere. */
  malformed: number;
  /** Messages to topics that did not fit their schema when they arrived. */
  misfits: number;
  /** Messages of kinds that only newer versions know. */
  unknown: number;
  /** Answers about leases that were not asked for, and questions about leases to a node without `leases`. */
  unasked: number;
  /** Messages between machines that were not sent while the bus was away; the logs repair it. */
  stateDropped: number;
}

/** What is counted as it happens. */
export class Counts {
  readonly dropped = Object.fromEntries(DROP_CAUSES.map((cause) => [cause, 0])) as Record<DropCause, number>;
  readonly messages: MessageCounts = {
    delivered: 0,
    undelivered: 0,
    refused: 0,
    mailboxFull: 0,
    shedCalls: 0,
    handlerErrors: 0,
    expiredCalls: 0,
    lateReplies: 0,
    repliesDropped: 0,
    tooEarly: 0,
    malformed: 0,
    misfits: 0,
    unknown: 0,
    unasked: 0,
    stateDropped: 0,
  };
  framesReceived = 0;
  bytesReceived = 0;
  reconnects = 0;
  resolverErrors = 0;
  /** Open ones. */
  subscriptions = 0;
  /** Singletons that this node stands by for, and those of them that run here. */
  singletons = 0;
  singletonsRunning = 0;
  bugs = 0;
}
