import { exposeGauges, sumOf } from "../../kernel/gauges.ts";
import type { Pid } from "../../kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../machine/scope-set.ts";
import { checkSpawnOptions } from "../../node/arguments.ts";
import type { GroupMessaging } from "../../node/group-messaging.ts";
import type { NodeParts } from "../../node/parts.ts";
import { tablesFullError } from "../../node/table-capacity.ts";
import { Delivery } from "../../runtime/delivery.ts";
import type { LocalProcess } from "../../runtime/process.ts";
import { type Payload, withTrace } from "../../wire/payload.ts";
import { subscriberGroupPrefix } from "./names.ts";
import { Subscriptions } from "./subscriptions.ts";

/** The memory that one subscription counts against `limits.tableBytes`, excluding its topic name. */
const SUBSCRIPTION_BYTES = 768;

/** A local recipient of a topic's messages. */
export interface Subscriber {
  readonly process: LocalProcess;
  /** Validates a message once for all subscribers that share this function. Returns undefined if the message is invalid. */
  readonly read: (topic: string, message: Payload) => Payload | undefined;
}

/**
 * The topics of one pub-sub name on one node. A topic is a group with one proxy member per node that has subscribers. Subscribers
 * are known only to their own node, so a million of them cost other nodes nothing. Group messages are forwarded to them
 * synchronously, which keeps them in order with their other messages.
 */
export class NodeTopics {
  readonly groupPrefix: string;
  readonly #parts: NodeParts;
  readonly #messaging: GroupMessaging;
  readonly #subscriptions = new Subscriptions<Subscriber>();
  #proxy: LocalProcess | undefined;

  constructor(parts: NodeParts, messaging: GroupMessaging, name: string) {
    this.groupPrefix = subscriberGroupPrefix(name);
    this.#parts = parts;
    this.#messaging = messaging;
    exposeGauges(parts.core, (gauges) => {
      const { topics, size } = this.#subscriptions;
      const count = (topic: string): number => [...this.#subscriptions.of(topic)].length;
      const subscriptions = sumOf(topics, count);
      const tableBytes = sumOf(topics, (topic) => count(topic) * (SUBSCRIPTION_BYTES + 2 * topic.length));
      gauges.counts({ subscribers: size });
      gauges.holds({ subscribers: subscriptions, subscriptions, tableBytes });
    });
  }

  /** Spawns the proxy member if it does not exist. @throws LimitExceededError, without side effects */
  ensureProxy(): void {
    const { processes, pump } = this.#parts.core;
    if (this.#proxy !== undefined) return;
    this.#proxy = processes.create(checkSpawnOptions(undefined, undefined, 1));
    pump.feed({ kind: "spawned", pid: this.#proxy.pid });
    this.#messaging.addForwarder(this.#proxy.pid, (group, message, from, except) => {
      const topic = group.slice(this.groupPrefix.length);
      this.#deliver(topic, withTrace(message, message.trace?.context, topic), from, except);
    });
  }

  /** @throws LimitExceededError if the tables are full */
  checkCapacity(topic: string): void {
    const { core } = this.#parts;
    if (!core.machine.budgets.tables.hasRoom(SUBSCRIPTION_BYTES + 2 * topic.length))
      throw tablesFullError(core);
  }

  /** Adds a subscriber. Call `ensureProxy` first. */
  add(topic: string, subscriber: Subscriber): void {
    const { counts, machine, pump } = this.#parts.core;
    machine.budgets.tables.take(SUBSCRIPTION_BYTES + 2 * topic.length);
    counts.subscriptions += 1;
    if (!this.#subscriptions.add(topic, subscriber) || this.#proxy === undefined) return;
    const pids = [this.#proxy.pid];
    pump.feed({ kind: "join", scope: DEFAULT_SCOPE, group: this.groupPrefix + topic, pids, meta: undefined });
  }

  remove(topic: string, subscriber: Subscriber): void {
    const { counts, machine, pump } = this.#parts.core;
    machine.budgets.tables.release(SUBSCRIPTION_BYTES + 2 * topic.length);
    counts.subscriptions -= 1;
    if (!this.#subscriptions.remove(topic, subscriber) || this.#proxy === undefined) return;
    const { pid } = this.#proxy;
    pump.feed({ kind: "leave", scope: DEFAULT_SCOPE, group: this.groupPrefix + topic, pids: [pid] });
    this.stopProxyIfUnused();
  }

  /** Ends the proxy member if there are no subscribers left. */
  stopProxyIfUnused(): void {
    if (this.#subscriptions.size > 0 || this.#proxy === undefined) return;
    const member = this.#proxy;
    this.#proxy = undefined;
    this.#messaging.removeForwarder(member.pid);
    member.exit();
  }

  #deliver(topic: string, original: Payload, from: Pid | undefined, except: Pid | undefined): void {
    const { processes } = this.#parts.core;
    const receivers = this.#subscriptions.size;
    const deliveries = new Map<Subscriber["read"], Delivery | undefined>();
    /** Shared by all subscribers whose schema leaves the message as it is. */
    let unchanged: Delivery | undefined;
    for (const { process, read } of this.#subscriptions.of(topic)) {
      if (process.pid === except) continue;
      if (!deliveries.has(read)) {
        const message = read(topic, original);
        if (message === original) unchanged ??= Delivery.forMany(original, from, receivers);
        deliveries.set(
          read,
          message === original ? unchanged : message && Delivery.forMany(message, from, receivers),
        );
      }
      const delivery = deliveries.get(read);
      if (delivery !== undefined) processes.deliverTo(process, delivery);
    }
  }
}
