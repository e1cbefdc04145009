import { describe, expect, test } from "vitest";
import { type ClusterNode, createPubSub, type NodeEvent } from "../../../src/index.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

const upTo = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

type Trio = readonly [ClusterNode, ClusterNode, ClusterNode];

async function run(workload: (sim: Simulation, nodes: Trio) => Promise<void>, seeds = 2): Promise<void> {
  await simulate({ seeds, nodes: 3, workload: (sim) => workload(sim, sim.nodes as unknown as Trio) });
}

function eventsOf(node: ClusterNode): NodeEvent["kind"][] {
  const kinds: NodeEvent["kind"][] = [];
  void (async () => {
    for await (const { kind } of node.watchNodes()) if (kind !== "state") kinds.push(kind);
  })();
  return kinds;
}

/** Each fault lasts until `heal`. Node a sends, and node b receives. */
const FAULTS: Record<string, (sim: Simulation, nodes: Trio) => void> = {
  "the way there drops frames": (sim, [a, b]) => sim.deafen(a, b),
  "the way back drops frames": (sim, [a, b]) => sim.deafen(b, a),
  "the receiver is disconnected": (sim, [, b]) => sim.disconnect(b),
  "the sender is disconnected without noticing": (sim, [a]) => sim.disconnect(a, { noticeAfterMs: 200 }),
};

describe.each(Object.entries(FAULTS))("if %s for 300 ms", (_, begin) => {
  test("sends, calls, groups and topics arrive once and in order (guarantee G2)", () =>
    run(async (sim, nodes) => {
      const [a, b, c] = nodes;
      const got: unknown[] = [];
      const receiver = b.spawn((number) => got.push(number) && number);
      b.groups.join("all", receiver);
      c.groups.join(
        "all",
        c.spawn(() => undefined),
      );
      createPubSub(b).subscribe("news", receiver);
      const pubsub = createPubSub(a);
      await Promise.all([b.settled(), c.settled()]);
      const events = nodes.map(eventsOf);
      const answers: Promise<unknown>[] = [];
      for (const step of upTo(60)) {
        if (step === 10) begin(sim, nodes);
        if (step === 40) sim.heal();
        a.send(receiver.pid, 4 * step);
        a.groups.publish("all", 4 * step + 1);
        answers.push(a.call(receiver.pid, 4 * step + 2));
        pubsub.broadcast("news", 4 * step + 3);
        await sim.sleep(10);
      }
      expect(await Promise.all(answers)).toEqual(upTo(60).map((step) => 4 * step + 2));
      await a.flushed();
      expect(got).toEqual(upTo(240));
      expect(events).toEqual([[], [], []]);
    }));

  test("the last message arrives, although no other follows it", () =>
    run(async (sim, nodes) => {
      const [a, b] = nodes;
      const receiver = b.spawn((message) => message);
      begin(sim, nodes);
      const answer = a.call(receiver.pid, "last");
      await sim.sleep(300);
      sim.heal();
      expect(await answer).toBe("last");
    }));

  test("a process's last message precedes its down", () =>
    run(async (sim, nodes) => {
      const [a, b] = nodes;
      const got: unknown[] = [];
      const receiver = b.spawn((message) => got.push(message));
      const worker = a.spawn();
      const { down } = b.monitor(worker.pid);
      await sim.sleep(100);
      begin(sim, nodes);
      a.send(receiver.pid, "result");
      await sim.sleep(300);
      sim.heal();
      worker.exit();
      await down;
      expect(got).toEqual(["result"]);
    }));

  test.each(["flushed", "drain"] as const)("%s() waits until the receiver has the message", (method) =>
    run(async (sim, nodes) => {
      const [a, b] = nodes;
      const got: unknown[] = [];
      const receiver = b.spawn((message) => got.push(message));
      begin(sim, nodes);
      a.send(receiver.pid, "last");
      void sim.sleep(300).then(() => sim.heal());
      await a[method]();
      sim.kill(a);
      await sim.sleep(100);
      expect(got).toEqual(["last"]);
    }),
  );
});

test("acknowledgements of broadcasts cost no frames", () =>
  run(async (sim, [a, b, c]) => {
    for (const node of [b, c])
      node.groups.join(
        "all",
        node.spawn(() => undefined),
      );
    await sim.sleep(5_000);
    const before = b.stats().frames.sent;
    for (const number of upTo(100)) {
      a.groups.publish("all", number);
      await sim.sleep(100);
    }
    // About one heartbeat a second.
    expect(b.stats().frames.sent - before).toBeLessThan(15);
  }));

test("a node that was declared down gets gap before later messages, and after the last lost one", () =>
  run(async (sim, [a, b]) => {
    const log: unknown[] = [];
    let sent = 0;
    void (async () => {
      for await (const event of b.watchNodes())
        if (event.kind === "gap" && event.node.id === a.id) log.push({ sentBefore: sent });
    })();
    createPubSub(b).subscribe("news", (number) => void log.push(number));
    await b.settled();
    const pubsub = createPubSub(a);
    for (; sent < 2_000; sent += 1) {
      if (sent === 100) sim.disconnect(b);
      if (sent === 1_600) sim.reconnect(b);
      pubsub.broadcast("news", sent);
      await sim.sleep(2);
    }
    await a.flushed();
    const gaps = log.filter((entry) => typeof entry === "object") as { sentBefore: number }[];
    const lost = upTo(2_000).filter((number) => !log.includes(number));
    expect(lost.length).toBeGreaterThan(1_000);
    expect(log.indexOf(gaps[0])).toBe(lost[0]);
    expect(gaps.at(-1)?.sentBefore).toBeGreaterThanOrEqual(lost.at(-1) as number);
  }));

test("a node that one peer has declared down takes none of its broadcasts before the gap", () =>
  run(async (sim, [a, b, c]) => {
    const log: unknown[] = [];
    const fourth = await sim.start("fourth");
    for (const node of [b, c, fourth])
      createPubSub(node).subscribe("news", (text) => void (node === b && log.push(text)));
    void (async () => {
      for await (const event of b.watchNodes()) if (event.kind === "gap") log.push("gap");
    })();
    await sim.sleep(1_000);
    const pubsub = createPubSub(a);
    pubsub.broadcast("news", "first");
    sim.deafen(b, a);
    await sim.eventually(() => a.nodes().length === 3);
    pubsub.broadcast("news", "later");
    await sim.sleep(100);
    sim.heal();
    await sim.eventually(() => log.includes("gap"));
    expect(log.slice(0, 2)).toEqual(["first", "gap"]);
  }));
