import type { ClusterNode, Logger, Process, PubSub, Routing } from "../../../index.ts";
import { TimeoutError } from "../../../kernel/errors/errors.ts";
import type { ChannelLimits } from "../limits/limits.ts";
import type { Frame } from "../protocol/messages.ts";
import { encodeBroadcast } from "../protocol/wire.ts";
import { type Backlog, TopicInbox } from "./topic-inbox.ts";

/** A client's connection, as a topic sees it. */
export interface Receiver {
  send(frame: Frame): void;
}

/** Works like a `FeedSubscription`, but all clients of the topic share it, so that they keep nothing of their own. */
export interface Topic {
  readonly inbox: TopicInbox;
  readonly receivers: Set<Receiver>;
  /** The receivers that have not started yet. */
  readonly joining: Set<Receiver>;
  /** Resolves when the other nodes know of the subscription. Undefined from then on. */
  ready: Promise<void> | undefined;
  start(receiver: Receiver): void;
  leave(receiver: Receiver): void;
}

interface TopicsParts {
  readonly node: ClusterNode;
  readonly pubsub: PubSub;
  readonly routing?: Routing | undefined;
  /** A private process. HTTP sessions refuse its messages. */
  readonly sender: Process;
  readonly limits: Pick<ChannelLimits, "mailbox" | "outboundBytes" | "settleMs">;
  readonly logger: Logger;
  /** Takes a message for one user. Returns false for any other. */
  onUserMessage(message: unknown): boolean;
}

/** The topics without history that have clients on this node. Each has one subscription, and encodes each message once. */
export class Topics {
  readonly #parts: TopicsParts;
  readonly #topics = new Map<string, Topic>();

  constructor(parts: TopicsParts) {
    this.#parts = parts;
  }

  get size(): number {
    return this.#topics.size;
  }

  /** @throws what `PubSub.subscribe` throws */
  subscribe(name: string, receiver: Receiver): Topic {
    const topic = this.#topics.get(name) ?? this.#open(name);
    topic.joining.add(receiver);
    return topic;
  }

  /**
   * Delivers to local clients synchronously, like a push. So a client sees a handler's pushes, broadcasts and reply in order.
   *
   * @throws what `PubSub.broadcast` throws. Then no client gets the message
   */
  broadcast(name: string, event: string, json: string, except?: Receiver): void {
    this.publish(name, [event, json]);
    this.#deliver(name, event, json, except);
  }

  /** Sends a message to the other nodes that have clients in the topic. @throws what `PubSub.broadcast` throws */
  publish(name: string, message: unknown): void {
    const { pubsub, sender } = this.#parts;
    pubsub.broadcastFrom(this.#topics.get(name)?.inbox.subscription ?? sender, name, message);
  }

  backlogOf(name: string): Backlog | undefined {
    return this.#topics.get(name)?.inbox.backlog();
  }

  #open(name: string): Topic {
    const { limits, pubsub } = this.#parts;
    const inbox = new TopicInbox(pubsub, name, (message, missed) => this.#received(name, message, missed), {
      mailbox: limits.mailbox,
    });
    const [joining, receivers] = [new Set<Receiver>(), new Set<Receiver>()];
    const start = (receiver: Receiver) => joining.delete(receiver) && receivers.add(receiver);
    const leave = (receiver: Receiver): void => {
      const wasSubscribed = joining.delete(receiver) || receivers.delete(receiver);
      if (!wasSubscribed || joining.size + receivers.size > 0) return;
      this.#topics.delete(name);
      inbox.close();
    };
    const topic: Topic = { inbox, receivers, joining, ready: undefined, start, leave };
    this.#topics.set(name, topic);
    topic.ready = this.#settled().then(() => {
      topic.ready = undefined;
    });
    // The join may have ended, and then does not wait.
    topic.ready.catch(() => undefined);
    return topic;
  }

  /** Without this wait, a client could miss a broadcast that another node sends right after the join reply. */
  async #settled(): Promise<void> {
    const { limits, logger, node } = this.#parts;
    try {
      await node.settled({ timeoutMs: limits.settleMs });
    } catch (error) {
      // NATS has refused a subscription or a connection, so the clients would get no broadcasts.
      if (this.#parts.routing === "bus" && !(error instanceof TimeoutError) && isRunning(node)) throw error;
      // A lagging node must not keep clients out. Any other error means that this node has stopped, which closes all clients.
      if (error instanceof TimeoutError)
        logger.warn(
          { lagging: error.lagging },
          "A client joined a topic before all nodes knew. It may miss messages.",
        );
    }
  }

  #received(topic: string, message: unknown, missed: number): void {
    const { logger, onUserMessage } = this.#parts;
    if (missed > 0) logger.warn({ topic, missed }, "Broadcasts were dropped (see limits.mailbox).");
    // Other code can use a pub-sub with the same name.
    const [event, json]: readonly unknown[] = Array.isArray(message) ? message : [];
    if (typeof event === "string" && typeof json === "string") this.#deliver(topic, event, json);
    else if (!onUserMessage(message))
      logger.warn({ topic }, "A message was dropped, because it was not sent by broadcast().");
  }

  #deliver(topic: string, event: string, json: string, except?: Receiver): void {
    const receivers = this.#topics.get(topic)?.receivers;
    if (receivers === undefined || receivers.size === 0) return;
    const { limits, logger } = this.#parts;
    const frame = encodeBroadcast(topic, event, json);
    // The sender checks the size too, but its limit may be higher.
    if (frame.length > limits.outboundBytes)
      logger.warn({ topic, event }, "A broadcast was too large and was dropped (see limits.outboundBytes).");
    else for (const receiver of receivers) if (receiver !== except) receiver.send(frame);
  }
}

function isRunning(node: ClusterNode): boolean {
  try {
    return node.nodes().length > 0;
  } catch {
    return false;
  }
}
