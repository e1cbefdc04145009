import { describe, expect, test } from "vitest";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  InvalidArgumentError,
} from "../../../../src/index.ts";
import { ROUTINGS } from "../../../support/routings.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

describe.each(ROUTINGS)("with %s routing", (routing) => {
  test("a synchronous loop overflows a fast local listener's mailbox", () =>
    onThreeNodes(async ([a], sim) => {
      const pubsub = createPubSub(a, { routing });
      const got: string[] = [];
      pubsub.subscribe("room", (n, { missed }) => void got.push(`${n} missed ${missed}`), { mailbox: 2 });
      for (const n of [1, 2, 3, 4, 5]) pubsub.broadcast("room", n);
      await sim.sleep(50);
      pubsub.broadcast("room", 6);
      await sim.sleep(50);
      expect(got).toEqual(["1 missed 0", "2 missed 0", "6 missed 3"]);
    }));

  test("a subscriber misses broadcasts in a short disconnect only with bus routing", () =>
    onThreeNodes(async ([a, b], sim) => {
      const sender = createPubSub(a, { routing });
      const messages = createPubSub(b, { routing }).messages("room");
      await b.settled();
      sim.disconnect(b);
      sender.broadcast("room", "during");
      await sim.sleep(200);
      sim.reconnect(b);
      await sim.sleep(1_000);
      sender.broadcast("room", "after");
      expect((await messages.next()).value).toBe(routing === "bus" ? "after" : "during");
      expect(b.stats().topicGaps).toBe(routing === "bus" ? 1 : 0);
    }));

  test("three deployments switch the routing, and lose no broadcast or presence", () =>
    onThreeNodes(async (nodes, sim) => {
      const old = { routing };
      const next = { name: "next", routing: routing === "bus" ? "table" : "bus" } as const;
      /** Subscribes and tracks through each pub-sub, but broadcasts and reads through the first. */
      function deploy(node: ClusterNode, release: (typeof old)[]) {
        const heard: unknown[] = [];
        const [first = expect.unreachable()] = release.map((options) => {
          const pubsub = createPubSub(node, options);
          const presence = createPresence(pubsub);
          pubsub.subscribe("room", (message) => void heard.push(message));
          presence.track(node.spawn(), "room", node.name);
          return { pubsub, presence };
        });
        return { node, heard, ...first };
      }
      const sites = nodes.map((node) => deploy(node, [old]));
      const names = nodes.map(({ name }) => name);
      for (const release of [[old, next], [next, old], [next]])
        for (const [index, replaced] of sites.entries()) {
          await sim.stop(replaced.node);
          sites[index] = deploy(await sim.start(replaced.node.name), release);
          for (const { node } of sites) await node.settled();
          for (const { node, pubsub } of sites) pubsub.broadcast("room", node.name);
          await sim.sleep(100);
          for (const { heard, presence } of sites) {
            expect(heard.splice(0).sort()).toEqual(names);
            expect(Object.keys(presence.list("room")).sort()).toEqual(names);
          }
        }
    }));

  test("presence takes only string keys, and sends subscribers no events", () =>
    onThreeNodes(async ([a, b]) => {
      const pubsub = createPubSub(a, { routing });
      const readers = [pubsub, createPubSub(b, { routing })].map((each) => each.messages("room"));
      await b.settled();
      const presence = createPresence(pubsub);
      expect(() => presence.track(a.spawn(), "room", 7 as never)).toThrow(InvalidArgumentError);
      presence.track(a.spawn(), "room", "ann");
      await a.settled();
      pubsub.broadcast("room", "first");
      for (const reader of readers) expect((await reader.next()).value).toBe("first");
    }));
});

test("with bus routing, a first track lists other nodes' entries only after settled()", () =>
  onThreeNodes(async ([a, b]) => {
    createPresence(createPubSub(a, { routing: "bus" })).track(a.spawn(), "room", "ann");
    const presence = createPresence(createPubSub(b, { routing: "bus" }));
    await a.settled();
    presence.track(b.spawn(), "room", "bob");
    expect(Object.keys(presence.list("room"))).toEqual(["bob"]);
    await b.settled();
    expect(Object.keys(presence.list("room")).sort()).toEqual(["ann", "bob"]);
  }));
