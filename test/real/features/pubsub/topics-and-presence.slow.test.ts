import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import {
  AlreadyTrackedError,
  type ClusterNode,
  createPresence,
  type NodeId,
  NotTrackedError,
  natsBus,
  type Presence,
  type PresenceEvent,
  type Presences,
  type PubSub,
  type Routing,
  startNode,
} from "../../../../src/index.ts";
import { Programs } from "../../../support/docs/sample-runner.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { createPubSubWith, ROUTINGS, routedTopics } from "../../../support/routings.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

interface Site {
  readonly node: ClusterNode;
  readonly topics: PubSub;
  readonly presence: Presence;
}

/** A node in its own OS process that tracks presence under the given number of keys. */
const PRESENT = `
import { createPresence, createPubSub, natsBus, startNode } from "rollcall";
const [cluster, name, servers, routing, count] = process.argv.slice(2);
const node = await startNode({ cluster, name, bus: natsBus({ servers }) });
const presence = createPresence(createPubSub(node, { routing }));
for (let n = 0; n < Number(count); n += 1) presence.track(node.spawn(), "room", name + n, { n });
await node.settled();
console.log("present");
`;

let nats: NatsServer;
let programs: Programs;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats[Symbol.asyncDispose]());

let owned: (() => Promise<unknown>)[];
let clusters = 0;
beforeEach(() => {
  owned = [];
  clusters += 1;
  programs = new Programs("presence");
});
afterEach(async () => {
  programs.end();
  for (const end of owned.reverse()) await end();
});

function cluster(): string {
  return `topics-${clusters}`;
}

async function site(name: string, routing: Routing, servers = nats.url): Promise<Site> {
  const node = await startNode({ cluster: cluster(), name, bus: natsBus({ servers }) });
  owned.push(() => node.stop());
  const topics = createPubSubWith(routing)(node);
  return { node, topics, presence: createPresence(topics) };
}

async function threeSites(routing: Routing): Promise<readonly [Site, Site, Site]> {
  return Promise.all([site("a", routing), site("b", routing), site("c", routing)]);
}

/** Waits until all nodes have applied the changes made on these nodes. */
async function untilReplicated(...sites: readonly Site[]): Promise<void> {
  await Promise.all(sites.map(({ node }) => node.settled()));
}

function reading(watch: AsyncIterable<PresenceEvent>): PresenceEvent[] {
  const events: PresenceEvent[] = [];
  void (async () => {
    for await (const event of watch) events.push(event);
  })();
  return events;
}

function keysIn(presences: Presences): string {
  return Object.keys(presences).sort().join();
}

describe.each(ROUTINGS)("topics on a real bus, with routing %s", (routing) => {
  test("pub-sub broadcasts can target all nodes, skip the sender, stay local, or target one node", async () => {
    const [a, b, c] = await threeSites(routing);
    const got: string[] = [];
    const process = a.node.spawn((message) => void got.push(`a ${message}`));
    a.topics.subscribe("x", process);
    for (const [name, { topics }] of [["b", b] as const, ["c", c] as const])
      topics.subscribe("x", (message) => void got.push(`${name} ${message}`));
    await untilReplicated(a, b, c);
    a.topics.broadcast("x", "all");
    a.topics.broadcastFrom(process, "x", "others");
    b.topics.localBroadcast("x", "local");
    a.topics.directBroadcast(c.node.id, "x", "direct");
    a.topics.directBroadcast("gone@0mwqbp9pz0tnbw4cn" as NodeId, "x", "nobody");
    a.topics.broadcast("x", "last");
    const expected = ["a all", "a last", "b all", "b last", "b local", "b others"];
    expected.push("c all", "c direct", "c last", "c others");
    await eventually(() => got.length >= expected.length);
    expect([...got].sort()).toEqual(expected);
    for (const who of ["b", "c"])
      expect(got.filter((each) => each.startsWith(who) && !/local|direct/.test(each))).toEqual(
        ["all", "others", "last"].map((what) => `${who} ${what}`),
      );
  });

  test("pub-sub delivers a message twice to a process that subscribed twice", async () => {
    const [a, b] = await threeSites(routing);
    const got: unknown[] = [];
    const twice = b.node.spawn((message) => void got.push(message));
    b.topics.subscribe("x", twice);
    b.topics.subscribe("x", twice);
    await untilReplicated(b);
    a.topics.broadcast("x", 1);
    await eventually(() => got.length === 2);
    twice.exit();
    await untilReplicated(b);
    expect([routedTopics(b.node, ["x"]), a.node.groups.count("pubsub:default:x")]).toEqual([[], 0]);
    a.topics.broadcast("x", 2);
    await a.node.flushed();
    expect(got).toEqual([1, 1]);
    expect(b.node.stats().subscriptions).toBe(0);
  });

  test("one slow pub-sub subscriber among many does not delay the others", async () => {
    // The bus sends a frame for each topic, which costs more processor time.
    const topicCount = routing === "bus" ? 100 : 1_000;
    const sites = await threeSites(routing);
    const got = new Map<string, number>();
    let go: () => void = () => undefined;
    const gate = new Promise<void>((resolve) => {
      go = resolve;
    });
    const slow: [unknown, number][] = [];
    for (let topic = 0; topic < topicCount; topic += 1) {
      for (const [index, { topics }] of sites.entries()) {
        if (topic === 0 && index === 0) {
          const listener = async (message: unknown, { missed }: { missed: number }): Promise<void> => {
            slow.push([message, missed]);
            await gate;
          };
          topics.subscribe("0", listener, { mailbox: 10 });
          continue;
        }
        const key = `${topic} ${index}`;
        topics.subscribe(`${topic}`, () => void got.set(key, (got.get(key) ?? 0) + 1));
      }
    }
    await untilReplicated(...sites);
    const [first, second] = sites;
    for (let round = 0; round < 14; round += 1) {
      for (let topic = 0; topic < topicCount; topic += 1) second.topics.broadcast(`${topic}`, round);
      await second.node.flushed();
    }
    await eventually(
      () => [...got.values()].every((count) => count === 14) && got.size === 3 * topicCount - 1,
    );
    expect(slow).toEqual([[0, 0]]);
    expect(first.node.stats().messages.mailboxFull).toBe(3);
    go();
    await eventually(() => slow.length === 11);
    second.topics.broadcast("0", "later");
    await eventually(() => slow.length === 12);
    expect(slow.at(-1)).toEqual(["later", 3]);
  });
});

describe.each(ROUTINGS)("presence on a real bus, with routing %s", (routing) => {
  test("presence entries replicate to all nodes until they are removed or their process exits", async () => {
    const [a, b, c] = await threeSites(routing);
    const [ann, bob] = [a.node.spawn(), a.node.spawn()];
    const first = a.presence.track(ann, "room", "ann", { here: true });
    a.presence.track(bob, "room", "ann", { here: true });
    a.presence.track(bob, "hall", "bob");
    expect(() => a.presence.track(ann, "room", "ann")).toThrow(AlreadyTrackedError);
    expect(() => a.presence.update(ann, "hall", "ann", {})).toThrow(NotTrackedError);
    await untilReplicated(a, b, c);
    const events = reading(c.presence.watch("room"));
    await eventually(() => events.length === 1);
    expect(c.presence.getByKey("room", "ann")).toHaveLength(2);
    expect([c.presence.getByKey("room", "bob"), await c.presence.fetch("empty")]).toEqual([[], {}]);
    const second = a.presence.update(ann, "room", "ann", (meta) => ({ ...meta, here: false }));
    await eventually(() => events.length === 2);
    expect(events[1]).toEqual({
      kind: "diff",
      joins: { ann: { metas: [second] } },
      leaves: { ann: { metas: [first] } },
    });
    expect(second).toMatchObject({ here: false, phx_ref_prev: first.phx_ref });
    a.presence.untrack(bob, "room", "ann");
    a.presence.untrack(bob, "room", "nobody");
    await eventually(() => events.length === 3);
    expect(keysIn(await c.presence.fetch("hall"))).toBe("bob");
    ann.exit();
    await eventually(() => events.length === 4);
    expect(events[3]).toEqual({ kind: "diff", joins: {}, leaves: { ann: { metas: [second] } } });
    expect(c.presence.list("room")).toEqual({});
  });

  test("presence entries of an unreachable node are hidden, and reappear unchanged when it returns", async () => {
    const [a, c] = await Promise.all([site("a", routing), site("c", routing)]);
    const proxy = await TcpProxy.start(nats.port);
    owned.push(() => proxy[Symbol.asyncDispose]());
    const b = await site("b", routing, `nats://127.0.0.1:${proxy.port}`);
    const meta = b.presence.track(b.node.spawn(), "room", "bob");
    a.presence.track(a.node.spawn(), "room", "ann");
    await untilReplicated(a, b, c);
    const events = reading(c.presence.watch("room"));
    await eventually(() => events.length === 1);
    proxy.cut();
    await eventually(() => keysIn(c.presence.list("room")) === "ann");
    proxy.heal();
    await eventually(() => [a, b, c].every(({ presence }) => keysIn(presence.list("room")) === "ann,bob"));
    expect(c.presence.getByKey("room", "bob")).toEqual([meta]);
    const bob = { bob: { metas: [meta] } };
    expect(events.slice(1)).toEqual([
      { kind: "diff", joins: {}, leaves: bob },
      { kind: "diff", joins: bob, leaves: {} },
    ]);
  });

  test("all presence entries of a killed node are removed in a single change event", async () => {
    // With the bus, these still take two messages.
    const [remote, local] = routing === "bus" ? [1_001, 10] : [3_334, 333];
    const [a, c] = await Promise.all([site("a", routing), site("c", routing)]);
    const killed = programs.run("b", PRESENT, cluster(), "b", nats.url, routing, String(remote));
    for (const [name, { node, presence }] of [["a", a] as const, ["c", c] as const])
      for (let n = 0; n < local; n += 1) presence.track(node.spawn(), "room", `${name}${n}`, { n });
    await killed.says("present");
    const sites = [a, c];
    const count = ({ presence }: Site): number => Object.keys(presence.list("room")).length;
    await eventually(() => sites.every((each) => count(each) === remote + 2 * local));
    const streams = sites.map(({ presence }) => reading(presence.watch("room")));
    await eventually(() => streams.every((events) => events.length === 1));
    killed.kill();
    await eventually(() => sites.every((each) => count(each) === 2 * local));
    await eventually(() => streams.every((events) => events.length > 1));
    for (const events of streams) {
      const [, diff, ...more] = events;
      expect(more).toEqual([]);
      expect(diff?.kind === "diff" && Object.keys(diff.leaves).length).toBe(remote);
      expect(diff?.kind === "diff" && diff.joins).toEqual({});
    }
    const again = programs.run("b-again", PRESENT, cluster(), "b", nats.url, routing, "1");
    await again.says("present");
    await eventually(() => sites.every((each) => count(each) === 2 * local + 1));
    again.kill();
    const third = programs.run("b-third", PRESENT, cluster(), "b", nats.url, routing, "2");
    await third.says("present");
    await eventually(() => sites.every((each) => count(each) === 2 * local + 2));
  });
});
