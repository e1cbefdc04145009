import type { NatsCallback, NatsMessage, NatsSubscription } from "../../clients/nats/client.ts";

/** A subscription id is a slot plus a multiple of this, so that a late message does not reach the slot's next subscription. */
const SLOTS = 2 ** 26;

/** The subscriptions of the built-in client, by subscription id. */
export class ClientSubscriptions {
  /** An array, because a Map of a million costs several cache misses at each message. */
  #slots: (Subscription | undefined)[] = [undefined];
  /** For each free slot, its next id. */
  readonly #freeSids: number[] = [];
  /** Subjects that the server has denied. They are removed together, because it may deny a million one by one. */
  readonly #denied = new Set<string>();
  readonly #command: (line: string) => void;

  /** @param command sends a line to the server, if there is a connection */
  constructor(command: (line: string) => void) {
    this.#command = command;
  }

  deliver(sid: number, message: NatsMessage): void {
    const subscription = this.#get(sid);
    subscription?.callback(null, message, subscription.tag);
  }

  /** Returns the subject of a subscription with a tag, which has no wildcards. */
  subjectOf(sid: number): string | undefined {
    const subscription = this.#get(sid);
    return subscription?.tag && subscription.subject;
  }

  has(sid: number): boolean {
    this.#removeDenied();
    return this.#get(sid) !== undefined;
  }

  add(subject: string, callback: NatsCallback, tag: object | undefined): NatsSubscription {
    if (this.#denied.size > 0 && this.#denied.has(subject)) this.#removeDenied();
    const sid = this.#freeSids.pop() ?? this.#slots.length;
    const subscription = new Subscription(this, sid, subject, callback, tag);
    this.#slots[sid % SLOTS] = subscription;
    this.#command(`SUB ${subject} ${sid}\r\n`);
    return subscription;
  }

  remove({ sid, subject }: Subscription): void {
    if (this.#get(sid) === undefined) return;
    this.#free(sid);
    if (!this.#denied.delete(subject)) this.#command(`UNSUB ${sid}\r\n`);
  }

  deny(subject: string): void {
    this.#denied.add(subject);
  }

  /** Yields the commands that subscribe a new connection. It may include subscriptions made meanwhile: NATS ignores a known id. */
  *commands(): Generator<string> {
    this.#removeDenied();
    for (const each of this.#slots) if (each !== undefined) yield `SUB ${each.subject} ${each.sid}\r\n`;
  }

  forget(callback: NatsCallback): void {
    for (const each of this.#slots) if (each?.callback === callback) this.#free(each.sid);
  }

  clear(): void {
    this.#slots = [undefined];
    this.#freeSids.length = 0;
  }

  #get(sid: number): Subscription | undefined {
    const subscription = this.#slots[sid % SLOTS];
    return subscription?.sid === sid ? subscription : undefined;
  }

  #free(sid: number): void {
    this.#slots[sid % SLOTS] = undefined;
    // After 2²⁷ uses of one slot, its ids begin again.
    this.#freeSids.push(sid + SLOTS <= Number.MAX_SAFE_INTEGER ? sid + SLOTS : sid % SLOTS);
  }

  #removeDenied(): void {
    if (this.#denied.size === 0) return;
    for (const each of this.#slots)
      if (each !== undefined && this.#denied.has(each.subject)) this.#free(each.sid);
    this.#denied.clear();
  }
}

class Subscription implements NatsSubscription {
  constructor(
    private readonly all: ClientSubscriptions,
    readonly sid: number,
    readonly subject: string,
    readonly callback: NatsCallback,
    readonly tag: object | undefined,
  ) {}

  unsubscribe(): void {
    this.all.remove(this);
  }

  isClosed(): boolean {
    return !this.all.has(this.sid);
  }
}
