import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import { type NodeId, nameOfNode, nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import { DEFAULT_TIMES } from "../../../../src/monitor/settings.ts";
import { INVARIANT_GAP_IS_REPORTED, INVARIANT_NOTHING_IS_LOST } from "../../checking/contact-history.ts";
import { MAX_FAILURE_DETECTION_MS, maxTimeToRediscoverNodeMs } from "../../checking/time-bounds.ts";
import type { PlannedOperation } from "../../plans/plan.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import { isNumberedMessage, type NumberedMessage } from "./numbered-message.ts";

interface SentMessage {
  readonly receiverPid: Pid;
  readonly sequenceNumber: number;
  readonly sentAtMs: number;
  /** The group that the message was published to, if any. */
  readonly publishedToGroup: string | undefined;
}

/** A message that had been flushed to the bus when its sender's node crashed. */
interface MessageSentBeforeCrash extends SentMessage {
  readonly senderPid: Pid;
  readonly senderCrashedAtMs: number;
}

/** Messages may be lost for this long after a node starts, or before a receiver leaves or crashes. */
const TOLERATED_MESSAGE_LOSS_PERIOD_MS = 2_000;

/** After a fault, a heartbeat reveals the last lost frame. A node that has reconnected may first wait 2 s for its peers. */
const MAX_REPAIR_MS = 3_500;
/** The heartbeat, the request for a resend, and the resend. A call needs them again for its reply. */
const DELIVERIES_PER_REPAIR = 6;

function fillsWindow({ kind }: PlannedOperation): boolean {
  return kind === "throng" || kind === "bulk" || kind === "ask" || kind === "crowd";
}

/** Checks that messages between two processes arrive in order and at most once, and are lost only with a `gap` event. */
export class MessageDeliveryChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #isProcessRunning: (pid: Pid) => boolean;
  readonly #lastSentSequenceByPid = new Map<Pid, number>();
  readonly #lastReceivedSequenceNumbers = new Map<string, number>();
  readonly #deliveredMessages = new Set<string>();
  /** For each sender and receiver, the numbers that arrived, each with the time of the last `gap` event before it. */
  readonly #arrivals = new Map<string, { readonly number: number; readonly gapAtMs: number }[]>();
  readonly #messagesThatMustNotArrive = new Set<string>();
  /** When each process last left each group. */
  readonly #groupLeaveTimesMs = new Map<string, number>();
  readonly #sentMessages = new Map<Pid, SentMessage[]>();
  /** The groups that the sender was in when it sent each message. */
  readonly #senderGroupsByMessage = new Map<string, readonly string[]>();
  readonly #messagesFlushedBeforeCrash: MessageSentBeforeCrash[] = [];

  constructor(record: SimulationRecorder, isRunning: (pid: Pid) => boolean) {
    this.#runRecorder = record;
    this.#isProcessRunning = isRunning;
  }

  /** Creates the next numbered message from this process. */
  createNextMessage(from: Pid): NumberedMessage {
    const number = (this.#lastSentSequenceByPid.get(from) ?? 0) + 1;
    this.#lastSentSequenceByPid.set(from, number);
    return { from, number };
  }

  /** Records the sender's groups just before it sends a message. */
  recordGroupsOfSender({ from, number }: NumberedMessage, groups: readonly string[]): void {
    this.#senderGroupsByMessage.set(`${from} ${number}`, groups);
  }

  /**
   * Checks causal order: without faults, a receiver already sees the groups that the sender joined before it sent the
   * message.
   */
  checkCausalOrder(node: ClusterNode, { from, number }: NumberedMessage): void {
    const { nowMs } = this.#runRecorder.cluster;
    const names = [nodeOfPid(from), node.id].map(nameOfNode);
    if (!this.#isProcessRunning(from) || this.mayHaveBeenLost(nodeOfPid(from), node.id, nowMs)) return;
    if (this.#runRecorder.wasAffectedByFault(nowMs - MAX_FAILURE_DETECTION_MS, nowMs, names)) return;
    for (const group of this.#senderGroupsByMessage.get(`${from} ${number}`) ?? []) {
      if (this.#groupLeaveTimesMs.has(`${group} ${from}`)) continue;
      if (!node.groups.groupsOf(from).includes(group))
        this.#runRecorder.reportViolation(
          "a receiver sees the sender's earlier writes",
          `that ${from} is in ${group}, on ${node.id}`,
        );
    }
  }

  /** Records that a sent message must reach this process. */
  expectDelivery({ from, number }: NumberedMessage, receiverPid: Pid, publishedToGroup?: string): void {
    const sent = this.#sentMessages.get(from) ?? [];
    this.#sentMessages.set(from, sent);
    sent.push({
      receiverPid,
      sequenceNumber: number,
      sentAtMs: this.#runRecorder.cluster.nowMs,
      publishedToGroup,
    });
  }

  wasDelivered({ from, number }: NumberedMessage, to: Pid): boolean {
    return this.#deliveredMessages.has(`${from} ${to} ${number}`);
  }

  /** Records that a published message must not reach this process. */
  expectNotDelivered({ from, number }: NumberedMessage, to: Pid): void {
    this.#messagesThatMustNotArrive.add(`${from} ${to} ${number}`);
  }

  /** Records that a member left a group. Group messages in flight to it may be dropped. */
  recordGroupLeave(group: string, pid: Pid): void {
    this.#groupLeaveTimesMs.set(`${group} ${pid}`, this.#runRecorder.cluster.nowMs);
  }

  recordDelivery(to: Pid, message: unknown, sender: Pid | undefined): NumberedMessage | undefined {
    const record = this.#runRecorder;
    if (!isNumberedMessage(message)) {
      record.reportViolation("messages arrive unchanged", `${JSON.stringify(message)} to ${to}`);
      return undefined;
    }
    const { from, number } = message;
    record.recordTraceEvent(to, `hears ${number} of ${from}`);
    if (sender !== from)
      record.reportViolation("messages carry the right sender", `${from} as ${sender}, to ${to}`);
    this.checkMessageOrder(message, to, false);
    const key = `${from} ${to} ${number}`;
    this.#deliveredMessages.add(key);
    const arrivals = this.#arrivals.get(`${from} ${to}`) ?? [];
    this.#arrivals.set(`${from} ${to}`, arrivals);
    arrivals.push({ number, gapAtMs: record.contacts.lastGapAtMs(nodeOfPid(to), nodeOfPid(from)) });
    if (this.#messagesThatMustNotArrive.has(key))
      record.reportViolation("an excluded member receives nothing", `${number} of ${from}, to ${to}`);
    return message;
  }

  /**
   * Checks that a receiver gets a sender's messages in order, across sends, calls and broadcasts.
   *
   * @param mayRepeat the message may have the same number as the previous one
   */
  checkMessageOrder({ from, number }: NumberedMessage, to: string, mayRepeat: boolean): void {
    const pair = `${from} ${to}`;
    const lastReceived = this.#lastReceivedSequenceNumbers.get(pair) ?? 0;
    if (number < lastReceived || (number === lastReceived && !mayRepeat))
      this.#runRecorder.reportViolation(
        "messages from one sender arrive in order, once",
        `${number} after ${lastReceived}, ${pair}`,
      );
    this.#lastReceivedSequenceNumbers.set(pair, number);
  }

  /** With bus routing, broadcasts keep their order among themselves, but relative to other messages only while nothing queues. */
  checkBroadcastOrder(message: NumberedMessage, to: string, mayRepeat: boolean): void {
    const { isNetworkLossless, plan } = this.#runRecorder;
    const mayQueue = plan.routing === "bus" && (!isNetworkLossless || plan.operations.some(fillsWindow));
    this.checkMessageOrder(message, mayQueue ? `${to} (topics)` : to, mayRepeat);
  }

  /**
   * True if a fault could have hit a message sent between these nodes at this time. A disconnect of the sender or of
   * the whole bus does not count, because the sender keeps its frames until after the reconnect.
   */
  mayHaveBeenLost(from: NodeId, to: NodeId, atMs: number): boolean {
    const record = this.#runRecorder;
    const [sender, receiver] = [record.nodesById.get(from), record.nodesById.get(to)];
    if (sender === undefined || receiver === undefined) return true;
    return (
      sender.state !== "running" ||
      record.brokerFailsDuringDelivery(atMs) ||
      atMs < sender.startedAtMs + TOLERATED_MESSAGE_LOSS_PERIOD_MS ||
      atMs < receiver.startedAtMs + TOLERATED_MESSAGE_LOSS_PERIOD_MS ||
      record.wasAffectedByFault(
        atMs - MAX_FAILURE_DETECTION_MS,
        atMs + MAX_FAILURE_DETECTION_MS,
        [sender.name, receiver.name],
        sender.name,
      )
    );
  }

  /** True if a call that began at this time may be without its reply now: a node went down, or the repair needs more time. */
  mayLackReply(caller: NodeId, callee: NodeId, calledAtMs: number): boolean {
    const record = this.#runRecorder;
    const { nowMs } = record.cluster;
    const repairMs = MAX_REPAIR_MS + DELIVERIES_PER_REPAIR * record.maxMessageDeliveryMs;
    return (
      this.#mayHaveBeenDown(caller, callee, calledAtMs) ||
      record.wasAffectedByFault(nowMs - repairMs, nowMs, [caller, callee].map(nameOfNode))
    );
  }

  /** Checks a call that has failed because its request or reply was lost. */
  checkLostCall(caller: NodeId, callee: Pid, calledAtMs: number): void {
    if (!this.#mayHaveBeenDown(caller, nodeOfPid(callee), calledAtMs))
      this.#runRecorder.reportViolation(
        INVARIANT_NOTHING_IS_LOST,
        `a call of ${caller} to ${callee}, made at ${calledAtMs.toFixed(1)} ms`,
      );
  }

  /** Each `gap` makes programs reload their state. With bus routing, a reconnect is cause enough. */
  checkGapHasCause(sender: NodeId, receiver: NodeId): void {
    const { contacts, nodesById, plan } = this.#runRecorder;
    // A slow start leaves time to declare a peer down before the watch begins.
    const hasStartedSlowly = (node: NodeId): boolean =>
      contacts.watchedSinceMs(node) - (nodesById.get(node)?.startedAtMs ?? 0) >
      DEFAULT_TIMES.disconnectGraceMs;
    if (plan.routing === "bus" || [sender, receiver].some(hasStartedSlowly)) return;
    if (!this.#mayHaveBeenDown(sender, receiver, 0))
      this.#runRecorder.reportViolation("a gap event follows a down event", `${sender} on ${receiver}`);
  }

  /** A node that is leaving no longer shows whom it declares down. */
  #mayHaveBeenDown(one: NodeId, other: NodeId, sinceMs: number): boolean {
    const { contacts, nodesById } = this.#runRecorder;
    return (
      [one, other].some((id) => nodesById.get(id)?.state !== "running") ||
      contacts.wasBrokenSince(one, other, sinceMs)
    );
  }

  /** Checks a message that has not arrived by the end of the run, although its sender had the receiver in view. */
  checkLoss(sender: NodeId, receiver: NodeId, sentAtMs: number, what: string): void {
    const record = this.#runRecorder;
    if (record.nodesById.get(sender)?.state !== "running") return;
    const invariant = record.contacts.invariantBrokenByLoss(sender, receiver, sentAtMs);
    if (invariant === undefined) record.recordCoverage("a gap event reports a lost message");
    else record.reportViolation(invariant, what);
  }

  /**
   * Collects the direct messages that this node's processes have sent so far.
   *
   * @returns a callback to call when they have been flushed and the node is about to crash
   */
  expectDeliveryAfterCrash(node: NodeId): () => void {
    const messages = [...this.#sentMessages].flatMap(([from, sent]) =>
      nodeOfPid(from) === node
        ? sent
            .filter(({ publishedToGroup }) => publishedToGroup === undefined)
            .map((each) => ({ ...each, senderPid: from }))
        : [],
    );
    return () => {
      const senderCrashedAtMs = this.#runRecorder.cluster.nowMs;
      for (const each of messages) {
        const to = nodeOfPid(each.receiverPid);
        if (!this.mayHaveBeenLost(node, to, each.sentAtMs) && !this.#wasSenderReplacedByDuplicate(node, to))
          this.#messagesFlushedBeforeCrash.push({ ...each, senderCrashedAtMs });
      }
    };
  }

  /**
   * True if the receiver replaced the sender with a duplicate node of the same name, and has not yet rediscovered it.
   * The receiver ignores the sender's messages until a new handshake, so they are lost if the sender crashes first.
   */
  #wasSenderReplacedByDuplicate(from: NodeId, to: NodeId): boolean {
    const { nodesById, duplicateNodeStopTimesMs, plan, cluster } = this.#runRecorder;
    const endedAtMs = duplicateNodeStopTimesMs.get(from);
    if (endedAtMs === undefined || cluster.nowMs > endedAtMs + maxTimeToRediscoverNodeMs(plan)) return false;
    const known = nodesById.get(to)?.node?.nodes() ?? [];
    return !known.some(({ id }) => id === from);
  }

  checkAtEndOfRun(): void {
    for (const each of this.#messagesFlushedBeforeCrash) this.#checkDeliveredDespiteCrash(each);
    for (const [from, sent] of this.#sentMessages) {
      for (const each of sent) this.#checkDelivered(from, each);
    }
  }

  #checkDeliveredDespiteCrash({
    sentAtMs,
    senderCrashedAtMs,
    senderPid,
    sequenceNumber,
    receiverPid,
  }: MessageSentBeforeCrash): void {
    if (
      this.#deliveredMessages.has(`${senderPid} ${receiverPid} ${sequenceNumber}`) ||
      !this.#isProcessRunning(receiverPid)
    )
      return;
    const record = this.#runRecorder;
    if (
      !record.wasAffectedByFault(senderCrashedAtMs, senderCrashedAtMs + TOLERATED_MESSAGE_LOSS_PERIOD_MS, [
        nameOfNode(nodeOfPid(receiverPid)),
      ])
    )
      record.reportViolation(
        "a flushed message survives its node's crash",
        `${sequenceNumber} of ${senderPid} to ${receiverPid}, sent at ${sentAtMs.toFixed(1)} ms`,
      );
  }

  #checkDelivered(from: Pid, { receiverPid, sequenceNumber, sentAtMs, publishedToGroup }: SentMessage): void {
    if (this.#deliveredMessages.has(`${from} ${receiverPid} ${sequenceNumber}`)) return;
    const record = this.#runRecorder;
    const [sender, receiver] = [nodeOfPid(from), nodeOfPid(receiverPid)];
    const isFaulty = this.mayHaveBeenLost(sender, receiver, sentAtMs);
    // In a fault, the sender may learn of a leave at any later time.
    // So it may after an outage of the bus, which loses no message but delays the tables.
    const wasCutOff = record.wasAffectedByFault(sentAtMs - MAX_FAILURE_DETECTION_MS, sentAtMs, [
      nameOfNode(sender),
      nameOfNode(receiver),
    ]);
    const leftSinceMs = isFaulty || wasCutOff ? 0 : sentAtMs - TOLERATED_MESSAGE_LOSS_PERIOD_MS;
    const leftAtMs = this.#groupLeaveTimesMs.get(`${publishedToGroup} ${receiverPid}`);
    if (!this.#isProcessRunning(receiverPid) || (leftAtMs !== undefined && leftAtMs >= leftSinceMs)) return;
    const what = `${sequenceNumber} of ${from} to ${receiverPid}, sent at ${sentAtMs.toFixed(1)} ms by ${nameOfNode(sender)}`;
    if (isFaulty) record.recordCoverage("a fault loses a message");
    else record.reportViolation("no message is lost without faults", what);
    this.checkLoss(sender, receiver, sentAtMs, what);
    const next = this.#arrivals.get(`${from} ${receiverPid}`)?.find(({ number }) => number > sequenceNumber);
    if (next !== undefined && next.gapAtMs < sentAtMs)
      record.reportViolation(INVARIANT_GAP_IS_REPORTED, `${what}, before ${next.number} was handled`);
  }
}
