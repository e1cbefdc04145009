import { DROP_CAUSES, type DropCause } from "../../wire/frame-gate.ts";

/** Counters of message outcomes since the node started. */
export interface MessageCounts {
  /** Messages put into a mailbox of this node. */
  delivered: number;
  /** Messages for a dead or unknown process or node, a slow node, a name without a holder, or a process without a handler. */
  undelivered: number;
  /** Messages reported to `onRefused` instead of sent: too large, the outbound queue was full, or the node had stopped. */
  refused: number;
  /** Messages dropped, and calls refused, because of `limits.mailbox`, `mailboxBytes` or `inboundBytes`. */
  mailboxFull: number;
  /** Calls to processes and objects that were refused because they would not have been answered in time. */
  shedCalls: number;
  /** Errors thrown by `onNotice`, and by handlers of messages that were not calls. */
  handlerErrors: number;
  /** Calls that were not started because their caller had timed out or aborted. */
  expiredCalls: number;
  /** Replies that arrived after the caller had stopped waiting. */
  lateReplies: number;
  /** Calls for which neither a reply nor an error could be sent, because the outbound queue was full. */
  repliesDropped: number;
  /** Messages that arrived before this node considered their sender up, and could not be buffered until then. */
  tooEarly: number;
  /** Messages in accepted frames that could not be decoded or had a false sender. */
  malformed: number;
  /** Incoming topic messages that did not match their schema. */
  misfits: number;
  /** Messages of kinds that only newer versions know. */
  unknown: number;
  /** Unsolicited answers about leases, and questions about leases to a node without `leases`. */
  unasked: number;
  /** Internal state messages that were not sent while the bus was disconnected. Log replication repairs the loss. */
  stateDropped: number;
}

/** The accepted one-way messages that a node has discarded since it started, by reason. */
export interface DiscardCounts {
  /**
   * The process had ended or has no handler, its node was already down, the name was free, or the program ended a process that had
   * messages queued.
   */
  noReceiver: number;
  /** They were queued for a process that Rollcall ended, because it lost its name, or for a singleton or object that stopped. */
  receiverEnded: number;
  /** The mailbox of a process was full. */
  mailboxFull: number;
  /** Another queue was full, or the message had become too large for the bus. */
  limit: number;
  /** No holder, host or instance took them in time. */
  timeout: number;
  /** The receiver's node went down or left while they waited for it. */
  nodeDown: number;
  /** Their sender did not join the cluster in time. Messages that were sent together count as one. */
  tooEarly: number;
  /** They came from another node after the `acceptMs` of a drain. A broadcast counts once for each receiver. */
  draining: number;
  /** The node stopped, or its drain reached the deadline. */
  stopped: number;
}

export type DiscardReason = keyof DiscardCounts;

/** The mutable counters behind `node.stats()`. */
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
  readonly discarded: DiscardCounts = {
    noReceiver: 0,
    receiverEnded: 0,
    mailboxFull: 0,
    limit: 0,
    timeout: 0,
    nodeDown: 0,
    tooEarly: 0,
    draining: 0,
    stopped: 0,
  };
  /** The program's own messages to processes and groups. A broadcast counts once. */
  messagesSent = 0;
  framesReceived = 0;
  bytesReceived = 0;
  reconnects = 0;
  topicGaps = 0;
  /** The `gap` events so far. */
  gaps = 0;
  resolverErrors = 0;
  /** The number of requests that wait for a name to become free or to get a holder. */
  awaitingNames = 0;
  /** The number of open topic subscriptions. */
  subscriptions = 0;
  /** How many singletons this node is a candidate for. `singletonsRunning` counts those that run here. */
  singletons = 0;
  singletonsRunning = 0;
  /** The size of the singletons' states that are on their way to the bus. */
  handoverBytes = 0;
  bugs = 0;
}
