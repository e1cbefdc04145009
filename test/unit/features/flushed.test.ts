import { describe, expect, test } from "vitest";
import { type ClusterNode, defineObject, defineService, type PidLike } from "../../../src/index.ts";
import type { Simulation } from "../../../src/testing.ts";
import { onThreeNodes } from "../node/three-nodes.ts";

const ENTRIES = Array.from({ length: 40 }, (_, index) => index);
const logger = { debug() {}, info() {}, warn() {}, error() {} };

type Handle = (entry: number) => Promise<void>;
const spawn = (node: ClusterNode, handle: Handle): PidLike => node.spawn((entry) => handle(Number(entry)));

/** How each kind of receiver starts, and how a node sends to it. */
const RECEIVERS = {
  service: {
    start(node: ClusterNode, handle: Handle) {
      const Log = defineService("log", { calls: { add: (_, entry: number) => handle(entry) } });
      node.serve(Log, { concurrency: 4 });
    },
    send: (node: ClusterNode, entry: number) => node.send({ service: "log" }, { call: "add", args: [entry] }),
  },
  object: {
    start: (node: ClusterNode, handle: Handle) =>
      node.host(defineObject("log", { state: () => 0, calls: { add: (_, entry: number) => handle(entry) } })),
    send: (node: ClusterNode, entry: number) =>
      node.send({ object: "log", key: "a" }, { call: "add", args: [entry] }),
  },
  singleton: {
    start: (node: ClusterNode, handle: Handle) =>
      node.singleton("log", () => ({ handle: (entry: unknown) => handle(Number(entry)) })).ready(),
    send: (node: ClusterNode, entry: number) => node.send({ name: "log" }, entry),
  },
  "strict name": {
    start: (node: ClusterNode, handle: Handle) => node.strictNames.register("log", spawn(node, handle)),
    send: (node: ClusterNode, entry: number) => node.send({ strictName: "log" }, entry),
  },
};

const ENDINGS: Record<string, (sender: ClusterNode, sim: Simulation) => Promise<unknown>> = {
  "flushed()": (sender, sim) => sender.flushed().then(() => sim.kill(sender)),
  "drain()": (sender) => sender.drain(),
};

describe.each(Object.entries(RECEIVERS))("sends to a %s", (_, { send, start }) => {
  test.each(Object.entries(ENDINGS))("have arrived after %s, though the receiver reconnects", (_, end) =>
    onThreeNodes(
      async ([sender, receiver], sim) => {
        const handled = new Set<number>();
        await start(receiver, (entry) => sim.sleep(20).then(() => void handled.add(entry)));
        await sim.settle();
        sim.disconnect(receiver);
        for (const entry of ENTRIES) send(sender, entry);
        await Promise.all([end(sender, sim), sim.sleep(300).then(() => sim.reconnect(receiver))]);
        await sim.sleep(2_000);
        expect(handled).toEqual(new Set(ENTRIES));
      },
      { logger },
    ),
  );
});

test.each(["service", "object"] as const)(
  "flushed() waits for a late %s, and rejects if none comes",
  (kind) =>
    onThreeNodes(
      async ([sender, receiver], sim) => {
        const { send, start } = RECEIVERS[kind];
        send(sender, 1);
        await sim.sleep(1_000);
        await expect(sender.flushed()).rejects.toThrow(/No node (serves|hosts) "log"/);
        const handled: number[] = [];
        send(sender, 2);
        setTimeout(() => start(receiver, async (entry) => void handled.push(entry)), 1_000);
        await sender.flushed();
        await sender.stop();
        await sim.eventually(() => handled.length > 0);
        expect(handled).toEqual([2]);
      },
      { logger },
    ),
);

test("flushed() waits for sends that a draining host has sent back", () =>
  onThreeNodes(
    async ([sender, leaving, next], sim) => {
      const handled: number[] = [];
      const Log = defineObject("log", {
        state: () => 0,
        onStop() {},
        calls: { add: (_, entry: number) => void handled.push(entry) },
      });
      leaving.host(Log);
      await sender.object(Log, "a").add(0);
      setTimeout(() => next.host(Log), 1_500);
      const drained = leaving.drain();
      await sim.sleep(0);
      for (const entry of [1, 2]) {
        RECEIVERS.object.send(sender, entry);
        await sim.sleep(30);
      }
      await sender.flushed();
      await sender.stop();
      await drained;
      await sim.sleep(5_000);
      expect(handled).toEqual([0, 1, 2]);
    },
    { logger },
  ));

test("flushed() outlasts a frozen receiver that takes long to become suspect", () =>
  onThreeNodes(
    async ([sender, receiver], sim) => {
      const { pid } = receiver.spawn(() => undefined);
      sim.pause(receiver);
      sender.send(pid, 1);
      await expect(sender.flushed()).rejects.toMatchObject({ code: "NODE_DOWN", node: receiver.id });
    },
    { logger, failureDetection: { suspectAfterMs: 10_000 } },
  ));
