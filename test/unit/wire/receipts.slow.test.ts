import { describe, expect, test } from "vitest";
import { type ClusterNode, createPubSub, defineObject, defineService } from "../../../src/index.ts";
import { asInternal } from "../../../src/kernel/internal-symbols.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";
import { Shells } from "../../support/clusters/shells.ts";
import { loseFrame } from "../../support/network/lose-frame.ts";

type Four = readonly [ClusterNode, ClusterNode, ClusterNode, ClusterNode];

/** @param workload also gets the `nodes` of each warning about unconfirmed messages */
async function run(workload: (nodes: Four, sim: Simulation, warned: unknown[]) => Promise<void>) {
  const warned: unknown[] = [];
  const warn = (details: object, message: string): void => {
    if (message.includes("have not confirmed") && "nodes" in details) warned.push(details.nodes);
  };
  const options = { logger: { debug() {}, info() {}, warn, error() {} } };
  const onFour = (sim: Simulation) => workload(sim.nodes as unknown as Four, sim, warned);
  await simulate({ seeds: 1, nodes: 4, options, workload: onFour });
}

function inboxOn(node: ClusterNode) {
  const got: unknown[] = [];
  const { pid } = node.spawn((message) => void got.push(message));
  return { got, pid };
}

function cutFor(sim: Simulation, one: ClusterNode, other: ClusterNode, ms: number): void {
  sim.deafen(one, other);
  sim.deafen(other, one);
  void sim.sleep(ms).then(() => sim.heal());
}

describe.each(["flushed", "drain"] as const)("%s()", (method) => {
  test("waits for a suspect receiver that returns", () =>
    run(async ([a, b], sim, warned) => {
      const { got, pid } = inboxOn(b);
      cutFor(sim, a, b, 6_000);
      a.send(pid, "last");
      await a[method]();
      expect([got, warned]).toEqual([["last"], []]);
    }));

  test("waits for what is still queued for a stalled receiver", () =>
    run(async ([a, b], sim) => {
      const { got, pid } = inboxOn(b);
      cutFor(sim, a, b, 5_000);
      for (let count = 0; count < 40; count += 1) a.send(pid, new Uint8Array(60_000));
      await a[method]();
      sim.kill(a);
      await sim.sleep(100);
      expect(got).toHaveLength(40);
    }));

  test("does not wait for a suspect node that lacks only a call and others' broadcasts", () =>
    run(async ([a, b, c, hung], sim, warned) => {
      for (const node of [b, c]) node.groups.join("most", inboxOn(node).pid);
      const { pid } = inboxOn(hung);
      a.groups.join("workers", inboxOn(a).pid);
      await sim.settle();
      sim.pause(hung);
      await sim.sleep(3_500);
      a.groups.publish("most", 1);
      a.call(pid, 1).catch(() => {});
      const beganAtMs = sim.nowMs;
      await a[method]();
      expect(sim.nowMs - beganAtMs).toBeLessThan(500);
      expect(warned).toEqual([]);
    }));
});

describe("flushed()", () => {
  test.each(["pause", "kill"] as const)("names a receiver that is down after a %s", (fault) =>
    run(async ([a, b], sim) => {
      const { pid } = inboxOn(b);
      sim[fault](b);
      a.send(pid, 1);
      await expect(a.flushed()).rejects.toMatchObject({ code: "NODE_DOWN", node: b.id });
      await a.flushed();
    }),
  );

  test("names a hung member of any broadcast in a frame", () =>
    run(async ([a, b, c, hung], sim) => {
      for (const node of [b, c]) node.groups.join("first", inboxOn(node).pid);
      for (const node of [b, hung]) node.groups.join("second", inboxOn(node).pid);
      await sim.settle();
      sim.pause(hung);
      a.groups.publish("first", 1);
      a.groups.publish("second", 2);
      await expect(a.flushed()).rejects.toMatchObject({ code: "NODE_DOWN", node: hung.id });
    }));

  test("keeps its own timeout, and names the suspect receiver", () =>
    run(async ([a, b], sim) => {
      const { pid } = inboxOn(b);
      sim.pause(b);
      a.send(pid, 1);
      await expect(a.flushed({ timeoutMs: 4_000 })).rejects.toMatchObject({
        code: "TIMEOUT",
        lagging: [b.id],
      });
    }));

  test("as a check of the bus, ignores a hung receiver", () =>
    run(async ([a, b], sim) => {
      const { pid } = inboxOn(b);
      sim.pause(b);
      a.send(pid, 1);
      await a.flushed(asInternal({ timeoutMs: 500 }));
    }));

  test("rejects if the receiver leaves without the message", () =>
    run(async ([a, b], sim) => {
      const { pid } = inboxOn(b);
      sim.deafen(a, b);
      a.send(pid, 1);
      void b.stop();
      await expect(a.flushed()).rejects.toMatchObject({ code: "NODE_DOWN", node: b.id });
    }));

  test.each(["stop", "drain"] as const)("never fails a publisher whose subscribers %s", (end) =>
    run(async ([a, ...others], sim) => {
      for (const node of others) createPubSub(node).subscribe("news", () => {});
      await sim.settle();
      const pubsub = createPubSub(a);
      for (let step = 0; step < 200; step += 1) {
        if (step % 50 === 10) void others.pop()?.[end]();
        pubsub.broadcast("news", step);
        await Promise.all([a.flushed(), sim.sleep(1)]);
      }
    }),
  );

  test("resolves if the receiver takes the message and leaves before it answers", async () => {
    const shells = new Shells("took-and-left");
    const [a, b] = await shells.startAll("a", "b");
    const { pid } = b.spawn(() => void b.stop());
    const answers = loseFrame(shells.network, ({ flow }) => flow.includes("ack"), 100);
    a.send(pid, 1);
    await shells.until(a.flushed());
    answers.stop();
  });

  test("repeats a lost request for an acknowledgement", async () => {
    const shells = new Shells("lost-ack-request");
    // A heartbeat would acknowledge the message too, but much later.
    const options = { failureDetection: { heartbeatMs: 20_000 } };
    const [a, b] = [await shells.start("a", options), await shells.start("b", options)];
    await shells.run(3_000);
    const request = loseFrame(shells.network, ({ flow }) => flow.includes("ackRequest"));
    a.send(inboxOn(b).pid, 1);
    await shells.until(a.flushed({ timeoutMs: 1_000 }));
    expect(request.lost).toHaveLength(1);
  });
});

describe("drain()", () => {
  test("waits for a suspect receiver that is its only peer", () =>
    run(async ([a, b, c, d], sim) => {
      await Promise.all([c.stop(), d.stop()]);
      const { got, pid } = inboxOn(b);
      cutFor(sim, a, b, 6_000);
      a.send(pid, "last");
      await a.drain();
      expect(got).toEqual(["last"]);
    }));

  test.each([30_000, 5_000])("warns of a receiver that hangs, with a deadline of %i ms", (deadlineMs) =>
    run(async ([a, b], sim, warned) => {
      const { pid } = inboxOn(b);
      sim.pause(b);
      a.send(pid, 1);
      await a.drain({ deadlineMs });
      expect(warned).toEqual([[b.id]]);
    }),
  );

  test("of all nodes at once warns of nothing", () =>
    run(async (nodes, sim, warned) => {
      const Counter = defineObject("counter", {
        state: () => 0,
        calls: { add: (self) => (self.state += 1) },
      });
      const Echo = defineService("echo", { calls: { echo: () => 1 } });
      for (const node of nodes) {
        node.host(Counter);
        node.serve(Echo);
        node.singleton("job", () => ({ handle() {} }));
        createPubSub(node).subscribe("news", () => {});
      }
      await sim.sleep(3_000);
      for (const node of nodes) {
        await node.object(Counter, node.id).add();
        node.send({ name: "job" }, 1);
        createPubSub(node).broadcast("news", 1);
      }
      await Promise.all(nodes.map((node) => node.drain()));
      expect(warned).toEqual([]);
    }));

  test("resends the lost message of a handler that ran late", async () => {
    const shells = new Shells("late-frame");
    const [a, b] = await shells.startAll("a", "b");
    const { got, pid } = inboxOn(b);
    const worker = a.spawn(() => a.send(pid, "late result"));
    a.groups.join("workers", worker);
    await shells.until(a.settled());
    const result = loseFrame(shells.network, (frame) => frame.includes("late result"));
    // The drain has waited for its receivers once, before its members leave.
    void (async () => {
      for await (const { kind } of b.groups.watch("workers")) if (kind === "left") break;
      b.send(worker.pid, "work");
    })();
    await shells.until(a.drain());
    await shells.run(100);
    expect([result.lost.length, got]).toEqual([1, ["late result"]]);
  });
});
