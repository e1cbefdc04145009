import type { RollcallError } from "../../../kernel/errors/errors.ts";
import type { NodeTopics } from "../node-topics.ts";
import type { TopicConnection } from "./connection.ts";
import type { TopicSender } from "./sender.ts";
import type { Task } from "./task-queue.ts";

/** How many subscriptions a node renews before it waits for the other servers. They take about 250 KB on each route. */
const RENEWALS_PER_BATCH = 4_096;

/** One subject. As a task, it brings the server's subscription in line with `isWanted`. */
export class Listening implements Task {
  isWanted = true;
  /** The `generation` of the interest in which it was subscribed, or 0. */
  generation = 0;
  /** True if the server has refused the subscription, or may have: at a limit, it does not name the subject. */
  isDoubtful = false;

  /** @param topics the receivers of users' messages on this subject, if it carries any */
  constructor(
    private readonly interest: Interest,
    readonly subject: string,
    readonly topics: NodeTopics | undefined,
    readonly topic: string,
  ) {}

  run(): void {
    this.interest.apply(this);
  }
}

/**
 * The subjects that a node wants for its topics. They are subscribed at the sender's pace, also after a reconnect: a client would
 * repeat a million subscriptions at once, and time out before the server has read them.
 */
export class Interest {
  readonly #connection: TopicConnection;
  readonly #sender: TopicSender;
  readonly #bySubject = new Map<string, Listening>();
  /** Increases when the connection is lost. */
  #generation = 1;
  /** The subjects that are left to renew after a reconnect, last first. */
  #lost: Listening[] = [];
  #renewed = 0;
  /** Subscribed since the pending confirmation was requested, and before. */
  #unconfirmed: Listening[] = [];
  #confirming: Listening[] | undefined;
  /** The wanted subjects that are in doubt. */
  readonly #refused = new Set<Listening>();
  #latestRefused: Listening | undefined;
  #error: (() => RollcallError) | undefined;
  #refusals = 0;

  constructor(connection: TopicConnection, sender: TopicSender) {
    this.#connection = connection;
    this.#sender = sender;
  }

  get isRenewing(): boolean {
    return this.#lost.length > 0;
  }

  get accepted(): number {
    return this.#bySubject.size - this.#refused.size;
  }

  /** Returns a function that creates the error, if this subscription is missing, or without a subject if any is. */
  refusalOf(subject?: string): (() => RollcallError) | undefined {
    const listening = subject === undefined ? undefined : this.find(subject);
    const isRefused =
      subject === undefined ? this.#refused.size > 0 : listening && this.#refused.has(listening);
    return isRefused === true ? this.#error : undefined;
  }

  find(subject: string): Listening | undefined {
    return this.#bySubject.get(subject);
  }

  add(subject: string, topics?: NodeTopics, topic = ""): void {
    const known = this.#bySubject.get(subject);
    const listening = known ?? new Listening(this, subject, topics, topic);
    if (known === undefined) this.#bySubject.set(subject, listening);
    listening.isWanted = true;
    this.#sender.scheduleSubscription(listening);
  }

  remove(subject: string): void {
    const listening = this.#bySubject.get(subject);
    if (listening === undefined) return;
    listening.isWanted = false;
    if (this.#refused.size > 0) this.#refused.delete(listening);
    if (listening.generation === this.#generation) {
      this.#sender.scheduleSubscription(listening);
      return;
    }
    this.#sender.cancel(listening);
    this.#bySubject.delete(subject);
  }

  /** Only for `Listening`. */
  apply(listening: Listening): void {
    const { isDoubtful, isWanted, subject } = listening;
    const isSubscribed = listening.generation === this.#generation;
    if (isWanted && isSubscribed && !isDoubtful) return;
    if (isSubscribed) this.#connection.bus?.unsubscribe(subject);
    listening.generation = isWanted ? this.#generation : 0;
    listening.isDoubtful = false;
    if (isWanted)
      this.#connection.bus?.subscribe(subject, listening.topics?.of(listening.topic) ?? listening);
    else this.#bySubject.delete(subject);
    this.#sender.countSubscription();
    if (!isWanted) return;
    this.#unconfirmed.push(listening);
    if (this.#confirming === undefined) void this.#confirm();
  }

  /** @param subject undefined if the server does not say which subscription it has refused */
  refused(subject: string | undefined, error: () => RollcallError): void {
    this.#refusals += 1;
    this.#error = error;
    const suspects =
      subject === undefined
        ? [...(this.#confirming?.splice(0) ?? []), ...this.#unconfirmed.splice(0)]
        : [this.find(subject)];
    for (const listening of suspects) {
      if (listening === undefined) continue;
      listening.isDoubtful = true;
      if (!listening.isWanted) continue;
      this.#refused.add(listening);
      this.#latestRefused = listening;
    }
  }

  /** Tries one refused subscription again, and all of them if the server accepts it. */
  retryRefused(): void {
    if (this.#refused.size === 0) return;
    const latest = this.#latestRefused;
    const [oldest] = this.#refused;
    const tried = latest !== undefined && this.#refused.has(latest) ? latest : (oldest as Listening);
    this.#sender.scheduleSubscription(tried);
    const refusals = this.#refusals;
    const retryAll = (isConfirmed: boolean): void => {
      if (!isConfirmed || refusals !== this.#refusals) return;
      for (const listening of this.#refused) this.#sender.scheduleSubscription(listening);
      this.#refused.clear();
    };
    this.#sender.schedule({ run: () => void this.#sender.confirm().then(retryAll) });
  }

  /** Called when the connection is lost. */
  suspend(): void {
    const all = [...this.#bySubject.values()];
    const { bus } = this.#connection;
    if (bus?.forgetOptional?.() !== true)
      for (const { generation, subject } of all)
        if (generation === this.#generation) bus?.unsubscribe(subject);
    this.#generation += 1;
    this.#refused.clear();
    this.#lost = all.reverse();
    this.#renewed = 0;
    this.#sender.scheduleSubscription(this.#renewal);
  }

  readonly #renewal: Task = {
    run: () => {
      const listening = this.#lost.pop();
      if (listening?.isWanted === true) this.apply(listening);
      if (this.#lost.length === 0) return;
      this.#renewed += 1;
      if (this.#renewed % RENEWALS_PER_BATCH === 0) this.#sender.pauseForRoutes();
      this.#sender.scheduleSubscription(this.#renewal);
    },
  };

  async #confirm(): Promise<void> {
    // Begin with an empty list, so that the first request follows all subscriptions of this microtask.
    this.#confirming = [];
    await undefined;
    while (this.#unconfirmed.length > 0) {
      this.#confirming = this.#unconfirmed;
      this.#unconfirmed = [];
      await this.#sender.confirm();
    }
    this.#confirming = undefined;
  }
}
