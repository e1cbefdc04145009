import type { Subscription } from "../../../../src/features/pubsub/types.ts";
import { type NodeId, nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import type { NodeInstance } from "../../../../src/testing/simulated-cluster.ts";
import type { PlannedOperation } from "../../plans/plan.ts";
import type { MessageDeliveryChecker } from "../messaging/message-delivery.ts";
import type { NumberedMessage } from "../messaging/numbered-message.ts";
import { PUBSUB_TOPICS } from "../plans/generate.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";
import { shouldHandlerThrowOnMessage, type TestApp } from "../test-app.ts";
import { OwedBroadcasts } from "./owed-broadcasts.ts";

type OperationOfKind<K extends PlannedOperation["kind"]> = Extract<PlannedOperation, { kind: K }>;

/** A test message that is broadcast to a topic. */
interface TopicMessage extends NumberedMessage {
  readonly topic: string;
  readonly how: OperationOfKind<"broadcast">["how"];
  /** The only node that should receive the message, if any. */
  readonly only: NodeId | undefined;
  /** The ID of the listener that is excluded from the broadcast. Such a message has no sender pid. */
  readonly spared: string | undefined;
}

export interface SubscriptionPeriod {
  readonly topic: string;
  readonly subscribedAtMs: number;
  /** When the subscription was cancelled. It also ends when its process exits. */
  unsubscribedAtMs: number | undefined;
}

/** A subscriber to topics: a process or a listener function. */
interface Subscriber {
  readonly id: string;
  readonly pid: Pid | undefined;
  readonly simulatedNode: NodeInstance;
  readonly nodeId: NodeId;
  readonly subscriptionPeriods: SubscriptionPeriod[];
  /** How often the subscriber received each message. */
  readonly receiveCountByMessage: Map<string, number>;
  readonly expectedDeliveries: {
    readonly sent: TopicMessage;
    readonly times: number;
    readonly atMs: number;
  }[];
  readonly owedBroadcasts: OwedBroadcasts;
  /** How many missed messages were reported to the subscriber. */
  missedMessageCount: number;
  /** Further reports of exactly one, which a listener gets both for a dropped message and after a gap. */
  unsureMissedCount: number;
}

interface OpenSubscription {
  readonly plannedSubscribeOperation: OperationOfKind<"subscribe">;
  readonly subscriber: Subscriber;
  readonly subscribedTimeRange: SubscriptionPeriod;
  readonly subscription: Subscription;
  readonly abortController: AbortController;
}

/** The mailbox size of a slow listener. */
const SLOW_LISTENER_MAILBOX_SIZE = 2;
const SLOW_LISTENER_DELAY_MS = 7;

/** Without faults, all nodes learn of a subscription within this time. */
const MAX_SUBSCRIPTION_PROPAGATION_MS = 2_000;

/**
 * Checks pub/sub delivery: only subscribers get a broadcast, once per subscription and in order per sender. Without
 * faults, every broadcast is delivered or reported as missed.
 */
export class PubSubChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #deliveryChecker: MessageDeliveryChecker;
  readonly #isProcessRunning: (pid: Pid) => boolean;
  readonly #topicSubscribers: Subscriber[] = [];
  readonly #subscribersByPid = new Map<Pid, Subscriber>();
  readonly #openSubscriptions: OpenSubscription[] = [];
  /** All broadcasts with their send times, oldest first. */
  readonly #sentBroadcasts = new Map<string, { readonly sent: TopicMessage; readonly atMs: number }>();
  /** The nodes on which a slow receiver may have ended before its missed messages were reported. */
  readonly #nodesThatMayDropMessages = new Set<NodeInstance>();

  constructor(
    record: SimulationRecorder,
    delivery: MessageDeliveryChecker,
    isRunning: (pid: Pid) => boolean,
  ) {
    this.#runRecorder = record;
    this.#deliveryChecker = delivery;
    this.#isProcessRunning = isRunning;
  }

  subscribe(program: TestApp, plannedSubscribeOperation: OperationOfKind<"subscribe">): void {
    const { node, simulatedNode, pubSub, processes } = program;
    const { as, topic } = plannedSubscribeOperation;
    const process = processes[plannedSubscribeOperation.process];
    if (process === undefined || process.signal.aborted) return;
    const subscriber =
      as === "process"
        ? this.#subscriberOfProcess(process.pid, simulatedNode)
        : this.#addSubscriber(node.id, simulatedNode);
    const subscribedTimeRange: SubscriptionPeriod = {
      topic,
      subscribedAtMs: this.#runRecorder.cluster.nowMs,
      unsubscribedAtMs: undefined,
    };
    subscriber.subscriptionPeriods.push(subscribedTimeRange);
    const abortController = new AbortController();
    const { signal } = abortController;
    const subscription =
      as === "process"
        ? pubSub.subscribe(topic, process, { signal })
        : pubSub.subscribe(
            topic,
            (message, context) => {
              if (context.topic !== topic)
                this.#runRecorder.reportViolation(
                  "a listener receives the right topic",
                  `${context.topic}, not ${topic}`,
                );
              if (subscribedTimeRange.unsubscribedAtMs !== undefined)
                this.#runRecorder.reportViolation("an unsubscribed listener is not called", subscriber.id);
              return this.#simulateTopicListener(subscriber, as === "slow", message, context);
            },
            { signal, mailbox: as === "slow" ? SLOW_LISTENER_MAILBOX_SIZE : undefined },
          );
    this.#openSubscriptions.push({
      plannedSubscribeOperation,
      subscriber,
      subscribedTimeRange,
      subscription,
      abortController,
    });
    this.#runRecorder.recordTraceEvent(subscriber.id, `subscribes to ${topic}`, "input");
    this.#runRecorder.recordCoverage(`subscribes: ${as}`);
  }

  /** Cancels the oldest subscription that matches the operation. */
  unsubscribe({ simulatedNode }: TestApp, { as, by, process, topic }: OperationOfKind<"unsubscribe">): void {
    const index = this.#openSubscriptions.findIndex(
      ({ subscriber, plannedSubscribeOperation }) =>
        subscriber.simulatedNode === simulatedNode &&
        plannedSubscribeOperation.as === as &&
        plannedSubscribeOperation.process === process &&
        plannedSubscribeOperation.topic === topic,
    );
    const [open] = index < 0 ? [] : this.#openSubscriptions.splice(index, 1);
    if (open === undefined) return;
    if (by === "hand") open.subscription.unsubscribe();
    else open.abortController.abort();
    open.subscribedTimeRange.unsubscribedAtMs = this.#runRecorder.cluster.nowMs;
    if (as === "slow") this.#nodesThatMayDropMessages.add(simulatedNode);
    this.#runRecorder.recordTraceEvent(open.subscriber.id, `unsubscribes from ${topic}`, "input");
    this.#runRecorder.recordCoverage(`unsubscribes: ${by}`);
  }

  /** Ends the subscriptions that are left on running nodes. */
  unsubscribeAll(): void {
    for (const { subscriber, subscription } of this.#openSubscriptions.splice(0))
      if (subscriber.simulatedNode.state === "running") subscription.unsubscribe();
  }

  /** Records that a process on this node may miss messages that are never reported to a subscriber. */
  allowSilentMessageLoss(member: NodeInstance): void {
    this.#nodesThatMayDropMessages.add(member);
  }

  broadcast(program: TestApp, operation: OperationOfKind<"broadcast">, to: NodeId | undefined): void {
    const { how, process, spares, topic } = operation;
    const { node, pubSub } = program;
    const from = program.processes[process];
    if (from === undefined || from.signal.aborted || (how === "direct" && to === undefined)) return;
    const only = how === "local" ? node.id : how === "direct" ? to : undefined;
    const spared =
      how === "others" && spares === "listener"
        ? this.#openSubscriptions.find(
            (open) =>
              open.subscriber.simulatedNode === program.simulatedNode &&
              open.subscriber.pid === undefined &&
              open.subscribedTimeRange.topic === topic,
          )
        : undefined;
    const sent: TopicMessage = {
      ...this.#deliveryChecker.createNextMessage(from.pid),
      topic,
      how,
      only,
      spared: spared?.subscriber.id,
    };
    if (spared !== undefined) this.#runRecorder.recordCoverage("a broadcast excludes a listener");
    this.#sentBroadcasts.set(broadcastMessageId(sent), { sent, atMs: this.#runRecorder.cluster.nowMs });
    this.#runRecorder.recordTraceEvent(from.pid, `broadcasts ${sent.number} in ${topic} (${how})`, "input");
    this.#expectDelivery(program, sent);
    try {
      if (how === "all") pubSub.broadcast(topic, sent);
      else if (how === "others") pubSub.broadcastFrom(spared?.subscription ?? from, topic, sent);
      else if (how === "local") pubSub.localBroadcast(topic, sent);
      else if (to !== undefined) pubSub.directBroadcast(to, topic, sent);
    } catch (error) {
      this.#runRecorder.reportViolation("a broadcast does not throw", String(error));
    }
    this.#runRecorder.recordCoverage(`broadcasts: ${how}`);
  }

  /** Sends a final broadcast to each topic, because missed messages are reported only with the next message. */
  sendFinalBroadcasts(program: TestApp): void {
    for (const topic of PUBSUB_TOPICS) {
      const closing = {
        kind: "broadcast",
        atMs: 0,
        node: 0,
        process: 0,
        topic,
        how: "local",
        times: 1,
      } as const;
      this.broadcast(program, closing, undefined);
    }
  }

  /** Checks a broadcast that arrived in a process's mailbox. */
  recordDelivery(
    pid: Pid,
    message: TopicMessage,
    context: { readonly from?: Pid | undefined; readonly missed: number },
  ): void {
    const subscriber = this.#subscribersByPid.get(pid);
    if (subscriber !== undefined) this.#checkReceivedBroadcast(subscriber, message, context);
    else
      this.#runRecorder.reportViolation(
        INVARIANT_ONLY_SUBSCRIBERS_RECEIVE,
        `${pid}: ${broadcastMessageId(message)} of ${message.topic}`,
      );
  }

  checkAtEndOfRun(programs: readonly TestApp[]): void {
    for (const subscriber of this.#topicSubscribers) {
      this.#checkNoMessageLost(subscriber);
      // It is not known which messages a full mailbox has dropped.
      const hasFullMailboxes = programs.some(
        ({ node }) => node.id === subscriber.nodeId && node.stats().messages.mailboxFull > 0,
      );
      const mayHaveDropped =
        subscriber.missedMessageCount > 0 || (subscriber.unsureMissedCount > 0 && hasFullMailboxes);
      if (this.#isSubscriberAlive(subscriber) && !mayHaveDropped)
        subscriber.owedBroadcasts.checkAtEndOfRun(subscriber.id, subscriber.receiveCountByMessage);
    }
    for (const { node, simulatedNode } of programs) {
      const subscribers = this.#topicSubscribers.filter((each) => each.simulatedNode === simulatedNode);
      const reported = subscribers.reduce((sum, { missedMessageCount }) => sum + missedMessageCount, 0);
      const unsure = subscribers.reduce((sum, { unsureMissedCount }) => sum + unsureMissedCount, 0);
      const { mailboxFull } = node.stats().messages;
      if (
        reported > mailboxFull ||
        (reported + unsure < mailboxFull && !this.#nodesThatMayDropMessages.has(simulatedNode))
      )
        this.#runRecorder.reportViolation(
          "missed counts match dropped messages",
          `${reported} reported on ${node.id}, of ${mailboxFull}`,
        );
      if (reported > 0) this.#runRecorder.recordCoverage("a slow listener gets a missed count");
    }
    this.#checkSubscriptionCounts(programs);
  }

  async #simulateTopicListener(
    subscriber: Subscriber,
    isSlow: boolean,
    message: unknown,
    context: { readonly from?: Pid | undefined; readonly missed: number },
  ): Promise<void> {
    if (!isTopicMessage(message)) {
      this.#runRecorder.reportViolation(
        "messages arrive unchanged",
        `${JSON.stringify(message)} to ${subscriber.id}`,
      );
      return;
    }
    this.#checkReceivedBroadcast(subscriber, message, context);
    if (isSlow)
      await new Promise<void>((resolve) =>
        subscriber.simulatedNode.clock.after(SLOW_LISTENER_DELAY_MS, resolve),
      );
    if (shouldHandlerThrowOnMessage(message.number)) throw new Error("a listener that throws");
  }

  #checkReceivedBroadcast(
    subscriber: Subscriber,
    sent: TopicMessage,
    { from, missed }: { readonly from?: Pid | undefined; readonly missed: number },
  ): void {
    const record = this.#runRecorder;
    const { nowMs } = record.cluster;
    const key = broadcastMessageId(sent);
    const what = `${key} in ${sent.topic}, to ${subscriber.id}`;
    record.recordTraceEvent(subscriber.id, `hears ${key} in ${sent.topic}`);
    const mayBeGap =
      missed === 1 && subscriber.pid === undefined && record.contacts.mayHaveHadGap(subscriber.nodeId);
    subscriber[mayBeGap ? "unsureMissedCount" : "missedMessageCount"] += missed;
    if (missed > 0) this.#checkMissedMessageCount(subscriber, sent);
    const times = (subscriber.receiveCountByMessage.get(key) ?? 0) + 1;
    subscriber.receiveCountByMessage.set(key, times);
    const sentAtMs = this.#sentBroadcasts.get(key)?.atMs ?? nowMs;
    const allowed = subscriber.subscriptionPeriods.filter(
      ({ topic, unsubscribedAtMs }) => topic === sent.topic && (unsubscribedAtMs ?? nowMs) >= sentAtMs,
    ).length;
    if (allowed === 0) record.reportViolation(INVARIANT_ONLY_SUBSCRIBERS_RECEIVE, what);
    else if (times > allowed) record.reportViolation("a broadcast arrives once per subscription", what);
    if (times > 1) record.recordCoverage("two subscriptions each get a message");
    this.#deliveryChecker.checkBroadcastOrder(sent, subscriber.id, times > 1);
    if (from !== (sent.how === "others" && sent.spared === undefined ? sent.from : undefined))
      record.reportViolation("messages carry the right sender", `${what}, as of ${from}`);
    if (isExcludedFromBroadcast(subscriber, sent))
      record.reportViolation("a broadcast skips its excluded sender", what);
    if (sent.only !== undefined && sent.only !== subscriber.nodeId)
      record.reportViolation("a broadcast reaches only its target node", `${what}, not ${sent.only}`);
  }

  /**
   * Checks that only earlier messages are reported as missed. This works only for local senders, because remote
   * messages can be delayed.
   */
  #checkMissedMessageCount(subscriber: Subscriber, current: TopicMessage): void {
    if (nodeOfPid(current.from) !== subscriber.nodeId) return;
    let notReceived = 0;
    for (const [key, { sent }] of this.#sentBroadcasts) {
      if (key === broadcastMessageId(current)) break;
      const isRecipient = sent.only === undefined || sent.only === subscriber.nodeId;
      if (sent.topic === current.topic && isRecipient && !subscriber.receiveCountByMessage.has(key))
        notReceived += 1;
    }
    if (subscriber.missedMessageCount > notReceived)
      this.#runRecorder.reportViolation(
        "missed messages are reported before later ones arrive",
        `${subscriber.missedMessageCount} reported to ${subscriber.id} before ${broadcastMessageId(current)}, of ${notReceived}`,
      );
  }

  /** Records which subscribers must get a broadcast. Skips new subscriptions and nodes that the sender does not know. */
  #expectDelivery({ simulatedNode, node }: TestApp, sent: TopicMessage): void {
    const atMs = this.#runRecorder.cluster.nowMs;
    const known = new Set(node.nodes().map(({ id }) => id));
    for (const subscriber of this.#topicSubscribers) {
      if (sent.only !== undefined && sent.only !== subscriber.nodeId) continue;
      if (isExcludedFromBroadcast(subscriber, sent) || !this.#isSubscriberAlive(subscriber)) continue;
      const open = subscriber.subscriptionPeriods.find(
        ({ topic, unsubscribedAtMs }) => topic === sent.topic && unsubscribedAtMs === undefined,
      );
      if (open !== undefined) subscriber.owedBroadcasts.add(node, broadcastMessageId(sent), open);
      if (!known.has(subscriber.nodeId)) continue;
      const sinceMs = subscriber.nodeId === node.id ? atMs : atMs - MAX_SUBSCRIPTION_PROPAGATION_MS;
      const names = [subscriber.simulatedNode.name, simulatedNode.name];
      const times = subscriber.subscriptionPeriods.filter(
        ({ topic, subscribedAtMs, unsubscribedAtMs }) =>
          topic === sent.topic &&
          unsubscribedAtMs === undefined &&
          (subscriber.nodeId === node.id
            ? subscribedAtMs
            : this.#runRecorder.earliestDeliveryTimeMs(subscribedAtMs, names)) <= sinceMs,
      ).length;
      if (times > 0) subscriber.expectedDeliveries.push({ sent, times, atMs });
    }
  }

  #checkNoMessageLost(subscriber: Subscriber): void {
    const record = this.#runRecorder;
    const lost: string[] = [];
    for (const { sent, times, atMs } of subscriber.expectedDeliveries) {
      if ((subscriber.receiveCountByMessage.get(broadcastMessageId(sent)) ?? 0) >= times) continue;
      const hasLeft = subscriber.subscriptionPeriods.some(
        ({ topic, unsubscribedAtMs }) =>
          topic === sent.topic && unsubscribedAtMs !== undefined && unsubscribedAtMs >= atMs,
      );
      if (
        hasLeft ||
        !this.#isSubscriberAlive(subscriber) ||
        this.#deliveryChecker.mayHaveBeenLost(nodeOfPid(sent.from), subscriber.nodeId, atMs)
      )
        record.recordCoverage("a fault loses a broadcast");
      else lost.push(`${broadcastMessageId(sent)}, said at ${atMs.toFixed(1)} ms`);
    }
    if (lost.length > subscriber.missedMessageCount + subscriber.unsureMissedCount)
      record.reportViolation(
        "no broadcast is lost without faults",
        `${lost.join("; ")}: to ${subscriber.id}, whose missed count is ${subscriber.missedMessageCount}`,
      );
  }

  /** Checks each node's subscription count, and that all nodes know which nodes have subscribers. */
  #checkSubscriptionCounts(programs: readonly TestApp[]): void {
    for (const { processesNotReplacedOnExit, node, simulatedNode } of programs) {
      const here = this.#topicSubscribers.filter(
        (subscriber) => subscriber.simulatedNode === simulatedNode && this.#isSubscriberAlive(subscriber),
      );
      const live = here.flatMap(({ subscriptionPeriods }) =>
        subscriptionPeriods.filter(({ unsubscribedAtMs }) => unsubscribedAtMs === undefined),
      );
      const { processes, subscriptions } = node.stats();
      if (subscriptions !== live.length)
        this.#runRecorder.reportViolation(
          "subscriptions are counted",
          `${subscriptions} on ${node.id}, of ${live.length}`,
        );
      // Each listener uses one process. One more represents all the node's subscribers, or announces its bus routing.
      const isBus = this.#runRecorder.plan.routing === "bus";
      const listeners = here.filter(
        ({ pid, subscriptionPeriods }) => pid === undefined && hasOpenSubscription(subscriptionPeriods),
      ).length;
      const others = processesNotReplacedOnExit.filter(({ signal }) => !signal.aborted).length;
      const allowed =
        this.#runRecorder.plan.processes + others + listeners + (isBus || hasOpenSubscription(live) ? 1 : 0);
      if (processes !== allowed)
        this.#runRecorder.reportViolation(
          "subscriptions leak no process",
          `${processes} on ${node.id}, of ${allowed}`,
        );
      for (const topic of PUBSUB_TOPICS) {
        const expected = !isBus && live.some((each) => each.topic === topic) ? 1 : 0;
        for (const other of programs) {
          const members = other.node.groups.members(`pubsub:default:${topic}`);
          const found = members.filter((each) => each.node === node.id).length;
          if (found !== expected)
            this.#runRecorder.reportViolation(
              "all nodes know which nodes have subscribers",
              `${topic} of ${node.id} on ${other.node.id}: ${found}, not ${expected}`,
            );
        }
      }
    }
  }

  #isSubscriberAlive({ pid, simulatedNode }: Subscriber): boolean {
    return simulatedNode.state === "running" && (pid === undefined || this.#isProcessRunning(pid));
  }

  #subscriberOfProcess(pid: Pid, member: NodeInstance): Subscriber {
    const known = this.#subscribersByPid.get(pid);
    if (known !== undefined) return known;
    const subscriber = this.#addSubscriber(nodeOfPid(pid), member, pid);
    this.#subscribersByPid.set(pid, subscriber);
    return subscriber;
  }

  #addSubscriber(node: NodeId, member: NodeInstance, pid?: Pid): Subscriber {
    const id = pid ?? `${node} listener ${this.#topicSubscribers.length}`;
    const subscriber = {
      id,
      pid,
      simulatedNode: member,
      nodeId: node,
      subscriptionPeriods: [],
      receiveCountByMessage: new Map(),
      expectedDeliveries: [],
      owedBroadcasts: new OwedBroadcasts(this.#runRecorder, this.#deliveryChecker, node),
      missedMessageCount: 0,
      unsureMissedCount: 0,
    };
    this.#topicSubscribers.push(subscriber);
    return subscriber;
  }
}

const INVARIANT_ONLY_SUBSCRIBERS_RECEIVE = "only a topic's subscribers receive its messages";

function isExcludedFromBroadcast({ id, pid }: Subscriber, { from, how, spared }: TopicMessage): boolean {
  return spared === undefined ? how === "others" && pid === from : id === spared;
}

export function isTopicMessage(message: unknown): message is TopicMessage {
  return typeof message === "object" && message !== null && "topic" in message && "number" in message;
}

function hasOpenSubscription(subscriptionPeriods: readonly SubscriptionPeriod[]): boolean {
  return subscriptionPeriods.some(({ unsubscribedAtMs }) => unsubscribedAtMs === undefined);
}

function broadcastMessageId({ from, number }: NumberedMessage): string {
  return `${number} of ${from}`;
}
