import { beforeEach, describe, expect, test } from "vitest";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { simulate } from "../../../src/testing/simulate.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { MultiServerNetwork } from "../../../tools/sim/cluster/multi-server-network.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";

/** One byte per millisecond, so a frame of 100 bytes takes 100 ms. */
const SLOW = { bytesPerSecond: 1_000 };
const FRAME = "x".repeat(100);

let clock: VirtualClock;
let network: MultiServerNetwork;
let seen: string[];

beforeEach(() => {
  clock = new VirtualClock();
  network = new MultiServerNetwork({ clock, random: new SeededRandom("links"), delayMs: { min: 0, max: 0 } });
  seen = [];
});

function note(what: string): void {
  seen.push(`${what} at ${clock.now().monotonicMs}`);
}

function connect(
  name: string,
  options: Parameters<MultiServerNetwork["bus"]>[1],
  ...subjects: string[]
): BusPeer {
  const peer = new BusPeer(name);
  const connection = network.bus(name, options).connectNow({
    ...peer.options({ clock }),
    onMessage: () => note(name),
    onNoResponders: () => note("no responders"),
  });
  for (const subject of subjects) connection.subscribe(subject);
  return peer.attach(connection);
}

describe("a simulated link between servers", () => {
  const [EAST, WEST] = [{ serverId: "east" }, { serverId: "west" }];

  test("a simulated link between servers queues each direction separately", () => {
    network.linkServers("east", "west", { ...SLOW, delayMs: 500 });
    const [a, b, c] = [connect("a", EAST, "a"), connect("b", EAST, "b"), connect("c", WEST, "c")];
    a.publish("c", FRAME);
    b.publish("c", FRAME);
    c.publish("a", FRAME);
    a.publish("b", FRAME);
    clock.advanceBy(1_000);
    expect(seen).toEqual(["b at 0", "c at 600", "a at 600", "c at 700"]);
  });

  test("a broadcast crosses a simulated link once, and only if the far side has subscribers", () => {
    const link = network.linkServers("east", "west", SLOW);
    const a = connect("a", EAST);
    for (const name of ["b", "c"]) connect(name, WEST, "all");
    a.publish("other", FRAME);
    a.publish("all", FRAME);
    clock.advanceBy(1_000);
    expect(seen).toEqual(["b at 100", "c at 100"]);
    expect(link.sentBytes).toBe(100);
  });

  test("a simulated link between servers holds frames until all overlapping stalls have ended", () => {
    const link = network.linkServers("east", "west", SLOW);
    const a = connect("a", EAST);
    connect("b", WEST, "b");
    a.publish("b", FRAME);
    clock.advanceBy(40);
    clock.after(500, link.stall());
    clock.after(1_000, link.stall());
    a.publish("b", FRAME);
    a.connection.probe("b");
    clock.advanceBy(2_000);
    expect(seen).toEqual(["b at 1100", "b at 1200"]);
  });

  test("a simulated link between servers drops frames while it is broken", () => {
    const link = network.linkServers("east", "west", SLOW);
    const a = connect("a", EAST);
    connect("b", WEST, "b");
    a.publish("b", FRAME);
    const repair = link.break();
    a.publish("b", FRAME);
    a.connection.probe("b");
    clock.advanceBy(1_000);
    repair();
    a.publish("b", FRAME);
    a.connection.probe("b");
    clock.advanceBy(1_000);
    expect(seen).toEqual(["no responders at 0", "b at 1100"]);
    expect(network.effects.lostToCut).toBe(2);
  });

  test("a simulated link between servers reports a dead node only after delivering its last frames", () => {
    network.linkServers("east", "west", { delayMs: 500 });
    const [a, b] = [connect("a", { ...EAST, ...SLOW }, "a"), connect("b", WEST, "b")];
    a.publish("b", FRAME);
    network.kill("a");
    for (const atMs of [50, 550, 650]) clock.after(atMs, () => b.connection.probe("a"));
    clock.advanceBy(1_000);
    expect(seen).toEqual(["b at 600", "no responders at 650"]);
  });

  test("a simulated link between two servers cannot be declared twice", () => {
    network.linkServers("east", "west");
    expect(() => network.linkServers("west", "east")).toThrow(/not yet linked/);
  });
});

describe("a simulated node's bandwidth limit", () => {
  test("messages from different senders share the receiving node's simulated bandwidth", () => {
    const [a, b] = [connect("a", SLOW), connect("b", {})];
    connect("c", SLOW, "all", "c");
    connect("d", {}, "all");
    a.publish("all", FRAME);
    b.publish("c", FRAME + FRAME);
    clock.advanceBy(1_000);
    expect(seen).toEqual(["d at 100", "c at 200", "c at 300"]);
  });

  test.each([
    ["outgoing", "a", "b"],
    ["incoming", "b", "a"],
  ])("a round trip to the simulated server waits behind earlier %s traffic", async (_direction, from, to) => {
    const [a, b] = [connect("a", SLOW, "a"), connect("b", {}, "b")];
    (from === "a" ? a : b).publish(to, FRAME);
    a.connection.probe("nobody");
    void a.connection.flush().then(() => note("flushed"));
    for (const stepMs of [99, 1]) {
      clock.advanceBy(stepMs);
      await Promise.resolve();
    }
    expect(seen).toEqual([`${to} at 100`, "no responders at 100", "flushed at 100"]);
  });

  test("a simulated slow connection loses its queued frames when it drops", () => {
    const a = connect("a", SLOW);
    connect("b", {}, "b");
    a.publish("b", FRAME);
    network.disconnect("a");
    network.reconnect("a");
    a.publish("b", "x");
    clock.advanceBy(1_000);
    expect(seen).toEqual(["b at 1"]);
  });

  test("the bytesPerSecond option of simulate limits each node's bandwidth", async () => {
    let tookMs = 0;
    await simulate({
      seeds: 1,
      nodes: 2,
      bytesPerSecond: 100_000,
      async workload(sim) {
        const [a, b] = sim.nodes;
        if (a === undefined || b === undefined) throw new Error("Two nodes are needed.");
        const fromMs = sim.nowMs;
        await a.call(b.spawn(() => "ok").pid, "x".repeat(50_000));
        tookMs = sim.nowMs - fromMs;
      },
    });
    // The message takes half a second from the sender to the bus, and another half to the receiver.
    expect(Math.floor(tookMs / 100)).toBe(10);
  });
});
