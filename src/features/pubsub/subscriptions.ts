import type { LocalProcess } from "../../runtime/processes/process.ts";
import type { Payload } from "../../wire/payload.ts";

/** A local recipient of a topic's messages. */
export interface Subscriber {
  readonly process: LocalProcess;
  /** Validates a message once for all subscribers that share this function. Returns undefined if the message is invalid. */
  readonly read: (topic: string, message: Payload) => Payload | undefined;
}

/** The subscriptions of one topic, in the order in which they were made. It stays empty once the last one has ended. */
export interface TopicSubscriptions<S> extends Iterable<S> {
  readonly size: number;
  /** True if they subscribe to a prefix, and so need the topic of each message. */
  readonly isPrefix?: boolean;
  /** Set if the topic has never had more than one subscription. */
  readonly process?: LocalProcess | undefined;
  readonly read?: Subscriber["read"] | undefined;
}

/** Most topics belong to one user, and a Set for each would cost memory, and cache misses at every message. */
export class TopicEntry<S extends Subscriber> implements TopicSubscriptions<S> {
  only: S | undefined;
  all: Set<S> | undefined;
  process: LocalProcess | undefined;
  read: Subscriber["read"] | undefined;

  constructor(
    readonly topic: string,
    first: S | undefined,
    readonly isPrefix = false,
  ) {
    this.setOnly(first);
  }

  setOnly(only: S | undefined): void {
    this.only = only;
    this.process = only?.process;
    this.read = only?.read;
  }

  get size(): number {
    return this.all?.size ?? (this.only === undefined ? 0 : 1);
  }

  [Symbol.iterator](): Iterator<S> {
    return (this.all ?? (this.only === undefined ? [] : [this.only])).values();
  }
}

export const NO_SUBSCRIPTIONS: TopicSubscriptions<never> = new TopicEntry<never>("", undefined);

/** This node's subscriptions by topic. */
export class Subscriptions<S extends Subscriber> {
  readonly #byTopic = new Map<string, TopicEntry<S>>();
  #size = 0;

  constructor(private readonly isPrefix = false) {}

  get size(): number {
    return this.#size;
  }

  get topics(): readonly string[] {
    return [...this.#byTopic.keys()];
  }

  of(topic: string): TopicSubscriptions<S> {
    return this.#byTopic.get(topic) ?? NO_SUBSCRIPTIONS;
  }

  /** @returns true if this is the topic's first subscription */
  add(topic: string, subscription: S): boolean {
    this.#size += 1;
    const entry = this.#byTopic.get(topic);
    if (entry === undefined) {
      this.#byTopic.set(topic, new TopicEntry(topic, subscription, this.isPrefix));
      return true;
    }
    entry.all = (entry.all ?? new Set(entry)).add(subscription);
    entry.setOnly(undefined);
    return false;
  }

  /** @returns true if this was the topic's last subscription */
  remove(topic: string, subscription: S): boolean {
    const entry = this.#byTopic.get(topic);
    if (entry === undefined) return false;
    if (entry.only === subscription) entry.setOnly(undefined);
    else if (entry.all?.delete(subscription) !== true) return false;
    this.#size -= 1;
    return entry.size === 0 && this.#byTopic.delete(topic);
  }
}
