import { describe, expect, test } from "vitest";
import { type ClusterNode, createPubSub, type NodeOptions } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { loseFrame } from "../../../support/network/lose-frame.ts";
import { ROUTINGS } from "../../../support/routings.ts";
import { onThreeNodes } from "../three-nodes.ts";

/** Logs the node's `down` and `gap` events, about all peers or one. */
function watch(node: ClusterNode, peer?: ClusterNode): unknown[] {
  const log: unknown[] = [];
  void (async () => {
    for await (const event of node.watchNodes()) {
      if (event.kind !== "down" && event.kind !== "gap") continue;
      if (peer === undefined || event.node.id === peer.id) log.push(event.kind);
    }
  })();
  return log;
}

/** Node a sends. The logs of b and c have their events, and the strings that their member of a group has received. */
async function setUp(options: Partial<NodeOptions> = {}) {
  const shells = new Shells("gaps");
  const [a, b, c] = [await shells.start("a", options), await shells.start("b"), await shells.start("c")];
  const logOf = (node: ClusterNode): unknown[] => {
    const log = watch(node);
    node.groups.join(
      "g",
      node.spawn((message) => void (typeof message === "string" && log.push(message))),
    );
    return log;
  };
  const [onB, onC] = [logOf(b), logOf(c)];
  await shells.eventually(() => a.groups.count("g") === 2);
  return { a, b, onB, onC, shells };
}

describe("a node that goes down", () => {
  test("gives a gap if it was killed", () =>
    onThreeNodes(async ([a, b], sim) => {
      const log = watch(b);
      sim.kill(a);
      await sim.sleep(15_000);
      expect(log).toEqual(["down", "gap"]);
    }));

  test("gives no gap if it was a command", () =>
    onThreeNodes(async ([, b], sim) => {
      const command = await sim.start("rollcall-cli-laptop");
      await sim.settle();
      const log = watch(b);
      sim.kill(command);
      await sim.sleep(15_000);
      expect(log).toEqual(["down"]);
    }));

  test.each(["stop", "drain"] as const)("gives no gap after %s()", async (end) => {
    const { a, onB, shells } = await setUp();
    a.groups.publish("g", "last");
    void a[end]();
    await shells.run(15_000);
    expect(onB).toEqual(["last", "down"]);
  });

  test("gives a gap only to the peer that lacks a frame at its goodbye", async () => {
    const { a, onB, onC, shells } = await setUp();
    const { lost } = loseFrame(shells.network, (frame) => frame.to === "b" && frame.includes("last"), 100);
    a.groups.publish("g", "last");
    void a.stop();
    await shells.run(15_000);
    expect(lost).not.toEqual([]);
    expect([onB, onC]).toEqual([
      ["down", "gap"],
      ["last", "down"],
    ]);
  });

  test("gives no gap if only its goodbye was lost", async () => {
    const { a, b, onB, shells } = await setUp();
    loseFrame(
      shells.network,
      ({ from, subject, to }) => from === "a" && to === "b" && subject.includes(".all."),
      100,
    );
    const causes: unknown[] = [];
    void (async () => {
      for await (const event of b.watchNodes()) if (event.kind === "down") causes.push(event.reason);
    })();
    void a.stop();
    await shells.run(15_000);
    expect(causes).toEqual([expect.objectContaining({ cause: "disconnected" })]);
    expect(onB).toEqual(["down"]);
  });

  test("gives a gap to a peer that it had declared down, and that wakes after its goodbye", () =>
    onThreeNodes(async ([a, b], sim) => {
      const log = watch(b, a);
      sim.pause(b);
      await sim.eventually(() => a.nodes().length === 2);
      await a.stop();
      sim.resume(b);
      await sim.sleep(100);
      expect([log[0], log.includes("down")]).toEqual(["gap", true]);
    }));
});

describe.each([
  ["goes on", undefined],
  ["drains", "drain"],
  ["stops", "stop"],
] as const)("if the sender %s", (_, end) => {
  test("a slow node's gaps surround the broadcasts that have skipped it", () =>
    onThreeNodes(
      async ([a, b, c], sim) => {
        const [log, other] = [watch(b), watch(c)];
        createPubSub(b).subscribe("pages", (page) => void log.push(String(page).trim()));
        createPubSub(c).subscribe("pages", () => {});
        await sim.settle();
        sim.pause(b);
        let refused = 0;
        // A small message has room of its own, so it arrives between the skipped ones.
        for (let round = 0; a.stats().discarded.limit < 30; round += 1) {
          await sim.sleep(20);
          createPubSub(a).broadcast("pages", `small ${round}`);
          try {
            createPubSub(a).broadcast("pages", "large".padEnd(100_000));
          } catch {
            refused = round;
          }
        }
        sim.resume(b);
        if (end !== undefined) await a[end]();
        await sim.sleep(10_000);
        const afterRefusals = log.slice(log.indexOf(`small ${refused + 1}`));
        const firstSkip = afterRefusals.findIndex(
          (entry, index) => String(entry).startsWith("small") && afterRefusals[index + 1] !== "large",
        );
        expect(afterRefusals[firstSkip + 1]).toBe("gap");
        expect(log.findLast((entry) => entry !== "down")).toBe("gap");
        expect(log.filter((entry) => entry === "gap").length).toBeLessThan(6);
        expect(other).not.toContain("gap");
      },
      { limits: { outboundBytes: 2_000_000 } },
    ));
});

test.each(ROUTINGS)(
  "a broadcast that the next server cannot carry gives a gap, with %s routing",
  async (routing) => {
    const { a, b, onB, shells } = await setUp();
    createPubSub(b, { routing }).subscribe("pages", () => void onB.push("page"));
    const pubsub = createPubSub(a, { routing });
    await shells.run(1_000);
    shells.network.disconnect("a");
    await shells.run(50);
    pubsub.broadcast("pages", "large".padEnd(100_000));
    shells.network.maxPayload = 20_000;
    shells.network.reconnect("a");
    await shells.run(5_000);
    expect(a.stats().discarded.limit).toBe(1);
    expect(new Set(onB)).toEqual(new Set(["gap"]));
  },
);
