import type { LocalProcess } from "../../runtime/processes/process.ts";
import type { Payload } from "../../wire/payload.ts";

/** A local recipient of a topic's messages. */
export interface Subscriber {
  readonly process: LocalProcess;
  /** Validates a message once for all subscribers that share this function. Returns undefined if the message is invalid. */
  readonly read: (topic: string, message: Payload) => Payload | undefined;
}

/** The subscriptions of one topic, in the order in which they were made. It stays empty once the last one has ended. */
export interface TopicSubscriptions extends Iterable<Subscriber> {
  readonly size: number;
  /** True if they subscribe to a prefix, and so need the topic of each message. */
  readonly isPrefix?: boolean;
  /** Set if the topic has never had more than one subscription. */
  readonly process?: LocalProcess | undefined;
  readonly read?: Subscriber["read"] | undefined;
}

/** Most topics belong to one user, and a Set for each would cost memory, and cache misses at every message. */
export class TopicEntry implements TopicSubscriptions {
  #only: Subscriber | undefined;
  #all: Set<Subscriber> | undefined;
  process: LocalProcess | undefined;
  read: Subscriber["read"] | undefined;

  constructor(
    readonly topic: string,
    first: Subscriber | undefined,
    readonly isPrefix = false,
  ) {
    this.#setOnly(first);
  }

  get size(): number {
    return this.#all?.size ?? (this.#only === undefined ? 0 : 1);
  }

  [Symbol.iterator](): Iterator<Subscriber> {
    return (this.#all ?? (this.#only === undefined ? [] : [this.#only])).values();
  }

  add(subscriber: Subscriber): void {
    this.#all = (this.#all ?? new Set(this)).add(subscriber);
    this.#setOnly(undefined);
  }

  delete(subscriber: Subscriber): void {
    if (this.#only === subscriber) this.#setOnly(undefined);
    else this.#all?.delete(subscriber);
  }

  #setOnly(only: Subscriber | undefined): void {
    this.#only = only;
    this.process = only?.process;
    this.read = only?.read;
  }
}

export const NO_SUBSCRIPTIONS: TopicSubscriptions = new TopicEntry("", undefined);
