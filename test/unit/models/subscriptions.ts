import assert from "node:assert/strict";
import { type ClusterNode, createPubSub, type Routing, type Subscription } from "../../../src/index.ts";
import type { BaseCluster, Model, ModelProcess } from "./cluster.ts";
import type { Operations } from "./sequence.ts";

interface Topic {
  /** The name of the pub-sub. */
  readonly name: string;
  readonly topic: string;
}

interface ModelSubscription {
  readonly label: string;
  readonly node: ClusterNode;
  readonly topic: Topic;
  /** A process, or a listener. */
  readonly receiver: Pick<ModelProcess, "received" | "exitKind">;
  readonly handle: Subscription;
  readonly signal: AbortSignal | undefined;
  isUnsubscribed: boolean;
}

const TOPICS: readonly Topic[] = [
  { name: "one", topic: "a" },
  { name: "one", topic: "a.b" },
  { name: "two", topic: "a" },
];

function isActive({ isUnsubscribed, receiver, signal }: ModelSubscription): boolean {
  return !isUnsubscribed && receiver.exitKind === undefined && signal?.aborted !== true;
}

/** Each active subscription that the sender reaches gets each message of its topic once, and in order. */
export class SubscriptionModel implements Model {
  readonly #cluster: BaseCluster;
  readonly #routing: Routing;
  readonly #subscriptions: ModelSubscription[] = [];
  readonly #delivered = new Set<string>();
  readonly operations: Operations = [
    [6, () => this.#subscribe(this.#cluster.pickNode(), this.#cluster.sim.pick(TOPICS))],
    [8, () => this.#unsubscribe()],
    [1, () => this.#cluster.abort()],
    [1, () => this.#cluster.exit()],
  ];

  constructor(cluster: BaseCluster, routing: Routing) {
    this.#cluster = cluster;
    this.#routing = routing;
  }

  onStart(node: ClusterNode): void {
    for (const topic of TOPICS) this.#pubsub(node, topic);
  }

  async verify(node: ClusterNode): Promise<void> {
    // After a reconnect, a node sends its unconfirmed messages again. They may reach new subscribers, but none twice.
    for (const { label, receiver } of this.#subscriptions)
      for (const late of receiver.received.splice(0))
        assert(!this.#delivered.has(`${late} to ${label}`), `${label} got ${late} twice`);
    const sent = [...TOPICS, ...TOPICS].flatMap((topic) => this.#broadcast(node, topic));
    for (const { message, to } of sent) this.#delivered.add(`${message} to ${to.label}`);
    await this.#cluster.delivered();
    for (const { label, receiver } of this.#subscriptions) {
      const expected = sent.filter(({ to }) => to.receiver === receiver).map(({ message }) => message);
      assert.equal(`${label} got ${receiver.received}`, `${label} got ${expected}`);
    }
    for (const { receiver } of this.#subscriptions) receiver.received.length = 0;
    assert.equal(node.stats().subscriptions, this.#on(node).filter(isActive).length);
  }

  unsubscribeAll(): void {
    for (const subscription of this.#subscriptions) {
      subscription.handle.unsubscribe();
      subscription.isUnsubscribed = true;
    }
  }

  /** Creates another instance each time. Those with the same name must share their topics. */
  #pubsub(node: ClusterNode, { name }: Topic) {
    return createPubSub(node, { name, routing: this.#routing });
  }

  #on(node: ClusterNode): ModelSubscription[] {
    return this.#subscriptions.filter((each) => each.node === node);
  }

  #subscribe(node: ClusterNode, topic: Topic): void {
    const cluster = this.#cluster;
    const label = `subscription ${cluster.nextId()}`;
    const process = cluster.chance(0.5) ? cluster.pickProcess(node) : undefined;
    const receiver = process ?? { received: [] as unknown[] };
    const signal = cluster.maybeSignal();
    cluster.log(node.name, "starts", label, { ...topic, pid: process?.pid, signal: signal !== undefined });
    const to = process?.pid ?? ((message: unknown) => void receiver.received.push(message));
    const handle = this.#pubsub(node, topic).subscribe(topic.topic, to, { signal });
    this.#subscriptions.push({ label, node, topic, receiver, handle, signal, isUnsubscribed: false });
  }

  #unsubscribe(): void {
    const cluster = this.#cluster;
    const all = this.#on(cluster.pickNode());
    const subscription = cluster.pickRecent(cluster.chance(0.8) ? all.filter(isActive) : all);
    if (subscription === undefined) return;
    cluster.log("end", subscription.label);
    subscription.handle.unsubscribe();
    subscription.isUnsubscribed = true;
    if (cluster.chance(0.3)) this.#subscribe(subscription.node, subscription.topic);
  }

  /** Sends a message in one of the four ways, and returns the deliveries that it must cause. */
  #broadcast(node: ClusterNode, topic: Topic) {
    const cluster = this.#cluster;
    const pubsub = this.#pubsub(node, topic);
    const message = cluster.nextId();
    const all = this.#subscriptions.filter(
      (to) => to.topic === topic && isActive(to) && cluster.sees(node, to.node),
    );
    const only = cluster.chance(0.25) ? cluster.pickNode() : undefined;
    const from = only === undefined && cluster.chance(0.4) ? all.find((to) => to.node === node) : undefined;
    cluster.log(
      `broadcast ${message} to ${topic.name} ${topic.topic}, only: ${only?.name}, from: ${from?.label}`,
    );
    if (from !== undefined) pubsub.broadcastFrom(from.handle, topic.topic, message);
    else if (only === undefined) pubsub.broadcast(topic.topic, message);
    else if (only === node && cluster.chance(0.5)) pubsub.localBroadcast(topic.topic, message);
    else pubsub.directBroadcast(only.id, topic.topic, message);
    return all
      .filter((to) => to.receiver !== from?.receiver && to.node === (only ?? to.node))
      .map((to) => ({ to, message }));
  }
}
