import type { PubSub, Subscription } from "../../../index.ts";
import { asInternal, type MessageFilter, withFilter } from "../../../kernel/internal-symbols.ts";

/** Messages that came before a `disconnect`, and have not reached the clients yet. */
export interface Backlog {
  /** True while one of them is being delivered. */
  isDelivering(): boolean;
  /** Never rejects. */
  readonly delivered: Promise<void>;
}

interface InboxOptions {
  readonly mailbox?: number;
  /** Sees each message before it is queued, in the order of arrival across all topics. It must not run user code. */
  readonly onArrival?: (message: unknown) => void;
}

/** A subscription that counts its messages. Each topic has its own mailbox, so only the counts tell which message came first. */
export class TopicInbox {
  readonly subscription: Subscription;
  #arrived = 0;
  /** Includes the message that is being handled. */
  #taken = 0;
  #isHandling = false;
  /** In the order of their counts. */
  readonly #waiting: (readonly [count: number, resolve: () => void])[] = [];

  /** @throws what `PubSub.subscribe` throws */
  constructor(
    pubsub: PubSub,
    topic: string,
    listener: (message: unknown, missed: number) => void,
    { onArrival, ...options }: InboxOptions,
  ) {
    const count: MessageFilter = (delivery) => {
      onArrival?.(delivery.message);
      this.#arrived += 1;
      return true;
    };
    count.onDropped = () => (this.#arrived -= 1);
    // `inspect()` shows this function's name.
    const channels = (message: unknown, { missed }: { readonly missed: number }): void => {
      this.#taken += 1;
      this.#isHandling = true;
      try {
        listener(message, missed);
      } finally {
        this.#isHandling = false;
        while (this.#waiting[0] !== undefined && this.#waiting[0][0] <= this.#taken)
          this.#waiting.shift()?.[1]();
      }
    };
    this.subscription = pubsub.subscribe(topic, channels, withFilter(asInternal(options), count));
  }

  /** Returns the messages that are queued now, if there are any. */
  backlog(): Backlog | undefined {
    const count = this.#arrived;
    if (count <= this.#taken) return undefined;
    return {
      isDelivering: () => this.#isHandling && this.#taken <= count,
      delivered: new Promise((resolve) => this.#waiting.push([count, resolve])),
    };
  }

  close(): void {
    this.subscription.unsubscribe();
    for (const [, resolve] of this.#waiting.splice(0)) resolve();
  }
}
