import { expect } from "vitest";
import {
  type Bus,
  type ClusterNode,
  createPresence,
  createPubSub,
  type NodeOptions,
  natsBus,
  type Presence,
  type PubSub,
  startNode,
} from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { BusPeer } from "../../../support/network/bus-peer.ts";
import type { NatsServer } from "../../../support/servers/nats-server.ts";

export const CLUSTER = "bus-topics";

/** A node with a pub-sub that the bus routes. */
export interface Site extends AsyncDisposable {
  readonly node: ClusterNode;
  readonly topics: PubSub;
  readonly presence: Presence;
  /** Its warnings and errors, each as `level: message details`. */
  readonly logged: string[];
  /** The names of the nodes that it has declared down. */
  readonly downs: string[];
  /** Subscribes one process to the topics, and returns its growing list of messages. */
  listen(...topics: readonly string[]): unknown[];
}

export async function startSite(name: string, bus: Bus, options: Partial<NodeOptions> = {}): Promise<Site> {
  const logged: string[] = [];
  const record = (level: string) => (details: object, message: string) =>
    void logged.push(`${level}: ${message} ${JSON.stringify(details)}`);
  const logger = { debug() {}, info() {}, warn: record("warn"), error: record("error") };
  const failureDetection = { discoveryMs: 20, ...options.failureDetection };
  const node = await startNode({ cluster: CLUSTER, name, bus, logger, ...options, failureDetection });
  const downs: string[] = [];
  void (async () => {
    for await (const event of node.watchNodes()) if (event.kind === "down") downs.push(event.node.name);
  })();
  const topics = createPubSub(node, { routing: "bus" });
  const listen = (...names: readonly string[]): unknown[] => {
    const received: unknown[] = [];
    const process = node.spawn((message) => void received.push(message));
    for (const topic of names) topics.subscribe(topic, process);
    return received;
  };
  const presence = createPresence(topics);
  return { node, topics, presence, logged, downs, listen, [Symbol.asyncDispose]: () => node.stop() };
}

export function busAt({ port }: { readonly port: number }): Bus {
  return natsBus({ servers: `127.0.0.1:${port}` });
}

/** Resolves when each node knows all others, and that they route topics over the bus. */
export async function untilJoined(...sites: readonly Site[]): Promise<void> {
  await eventually(() => sites.every(({ node }) => node.nodes().length >= sites.length));
  await Promise.all(sites.map(({ node }) => node.settled()));
}

/** Resolves when messages pass between all servers. */
export async function untilLinked(servers: readonly NatsServer[]): Promise<void> {
  const peers = await Promise.all(servers.map((server) => BusPeer.connect(busAt(server), `${server.port}`)));
  await Promise.all(peers.map((peer) => peer.listen("linked")));
  await eventually(() => {
    for (const peer of peers) peer.publish("linked", peer.name);
    return peers.every(({ texts }) => new Set(texts).size === peers.length - 1);
  });
  await Promise.all(peers.map(({ connection }) => connection.close()));
}

let topicCount = 0;

/** Checks that a broadcast right after `settled()` arrives on a new topic, and that the receiver can fetch a presence. */
export async function expectTopicsWork(sender: Site, receiver: Site): Promise<void> {
  topicCount += 1;
  const topic = `checked ${topicCount}`;
  const received: unknown[] = [];
  using _ = receiver.topics.subscribe(topic, (message) => void received.push(message));
  await receiver.node.settled();
  sender.topics.broadcast(topic, "hello");
  await eventually(() => received.length > 0);
  const user = sender.node.spawn();
  sender.presence.track(user, topic, "ann");
  await sender.node.settled();
  expect(Object.keys(await receiver.presence.fetch(topic, { timeoutMs: 60_000 }))).toEqual(["ann"]);
  expect(received).toEqual(["hello"]);
  user.exit();
}

export function keysIn({ presence }: Site, topic: string): string {
  return Object.keys(presence.list(topic)).sort().join();
}

export function range(length: number): number[] {
  return Array.from({ length }, (_, index) => index);
}
