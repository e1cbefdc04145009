import { LimitExceededError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { asInternal, type MessageFilter, withFilter } from "../../kernel/internal-symbols.ts";
import { MAX_MAILBOX } from "../../node/arguments.ts";
import type { NodeCore } from "../../node/core.ts";
import type { Delivery } from "../../runtime/processes/delivery.ts";
import type { LocalProcess } from "../../runtime/processes/process.ts";
import type { WatchIterator } from "../../runtime/types.ts";
import { EventStream } from "../../runtime/watches/event-stream.ts";
import type { QueuedEvent } from "../../runtime/watches/watch-budget.ts";
import type { Listener, SubscribeOptions, Subscription } from "./types.ts";

type Subscribe = (
  listener: Listener,
  options: SubscribeOptions,
) => Subscription & { readonly process: LocalProcess };

interface Broadcast {
  readonly topic: string;
  readonly message: unknown;
}

/** A broadcast in the queues of all its readers. Each reader copies the parts that cannot be frozen only when it reads them. */
class UnreadBroadcast implements Broadcast {
  constructor(
    readonly topic: string,
    readonly delivery: Delivery,
  ) {}

  get message(): unknown {
    return this.delivery.message;
  }
}

/** Knows whether a `for await` loop is at work on its messages, so that a drain can wait for that loop. */
class MessageStream extends EventStream<unknown> {
  #isLooped = false;
  /** How many more messages a drain waits for. It is -1 when the loop has handled the last of them. */
  #owed = Number.POSITIVE_INFINITY;

  /** @param isAccepting false after the drain's `acceptMs`. Later messages are still read, but do not prolong the drain */
  isBusy(isAccepting: boolean): boolean {
    if (!isAccepting) this.#owed = Math.min(this.#owed, this.unreadCount);
    return this.#isLooped && this.#owed >= 0 && !this.isAwaited;
  }

  override [Symbol.asyncIterator](): WatchIterator<unknown> {
    this.#isLooped = true;
    return this;
  }

  override next(): Promise<IteratorResult<unknown, undefined>> {
    this.#owed -= 1;
    return super.next();
  }
}

const entries = new WeakMap<Delivery, QueuedEvent<Broadcast>>();

function sharedEntry(topic: string, delivery: Delivery): QueuedEvent<Broadcast> {
  let entry = entries.get(delivery);
  if (entry === undefined) {
    const { bufferBytes, bytes } = delivery;
    entry = { event: new UnreadBroadcast(topic, delivery), bytes, bufferBytes, readers: 0 };
    entries.set(delivery, entry);
  }
  return entry;
}

/**
 * Implements `pubsub.messages`. Unread messages wait in a watch's queue and not in a mailbox, so only a loop holds up a drain.
 *
 * @param subscribe its listener must get the `message` of the process's current delivery, unchanged
 * @param toValue returns what the stream yields, at each read. `topic` is from the listener's context
 */
export function openMessageStream(
  { discard, givenLimits, limits, processes, watchQuota: { aborts, budget }, work }: NodeCore,
  topic: string,
  signal: AbortSignal | undefined,
  subscribe: Subscribe,
  toValue = (message: unknown, _topic: string): unknown => message,
): WatchIterator<unknown> {
  // A burst can overflow the listener's mailbox, and no later message may come to report that in `missed`.
  const filter: MessageFilter = Object.assign(() => true, { onDropped: () => stream.evict() });
  // An internal listener goes on after a drain's `acceptMs`, which would leave gaps.
  const options = asInternal(withFilter({ mailbox: MAX_MAILBOX }, filter));
  // `inspect()` shows this function's name.
  const messages: Listener = (message, context) => {
    if (context.missed > 0) return stream.evict();
    stream.push({ topic: context.topic, message });
    if (isLong()) budget.longQueues.set(stream, isLong);
  };
  const isLong = (): boolean => stream.unreadCount > limits.watchQueue;
  const maxUnread = givenLimits.has("watchQueue") ? limits.watchQueue : Number.MAX_SAFE_INTEGER;
  const { process, unsubscribe } = subscribe(messages, options);
  const onBehind = (unread: number): LimitExceededError => {
    const what = `A reader of the topic ${quote(topic)} has fallen behind`;
    discard("limit", unread, { details: { topic } });
    return unread >= maxUnread
      ? new LimitExceededError("watchQueue", limits.watchQueue, what)
      : budget.error(what);
  };
  const loop = {
    name: `loop over the topic ${quote(topic)}`,
    isRunning: () => stream.isBusy(processes.acceptsRemote),
  };
  work.add(loop);
  const source = {
    snapshot: () => undefined,
    entryOf: (event: Broadcast) => sharedEntry(event.topic, process.current as Delivery),
    copy: (event: unknown) => toValue((event as Broadcast).message, (event as Broadcast).topic),
    onEnd(ended: EventStream<unknown>) {
      budget.longQueues.delete(ended);
      work.delete(loop);
      unsubscribe();
    },
    onBehind,
  };
  const stream: MessageStream = new MessageStream(source, maxUnread, aborts, signal, budget);
  filter.stream = stream;
  process.onEnd(() => stream.end());
  return stream;
}
