import fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import {
  MultiServerNetwork,
  type MultiServerOptions,
} from "../../../tools/sim/cluster/multi-server-network.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";

let clock: VirtualClock;
let network: MultiServerNetwork;

function start(options: Partial<MultiServerOptions> = {}, seed = "seed"): void {
  clock = new VirtualClock();
  network = new MultiServerNetwork({
    clock,
    random: new SeededRandom(seed),
    delayMs: { min: 1, max: 10 },
    ...options,
  });
}

function connect(name: string, subjects: readonly string[] = [], serverId?: string): BusPeer {
  const peer = new BusPeer(name);
  const bus = network.bus(name, serverId === undefined ? {} : { serverId });
  peer.attach(bus.connectNow({ ...peer.options(), clock }));
  for (const subject of subjects) peer.connection.subscribe(subject);
  return peer;
}

beforeEach(() => start());

describe("MemoryNetwork in virtual time", () => {
  test("the in-memory network delivers messages only when virtual time advances", () => {
    const [a, b] = [connect("a"), connect("b", ["t.x"])];
    a.publish("t.x", "hello");
    clock.advanceBy(0.99);
    expect(b.texts).toEqual([]);
    clock.advanceBy(10);
    expect(b.texts).toEqual(["hello"]);
  });

  test("the in-memory network preserves message order only between one sender and one receiver", () => {
    const [a, b] = [connect("a"), connect("b")];
    const receivers = [connect("c", ["t"]), connect("d", ["t"])];
    const firstAt = new Map<string, number>();
    for (const receiver of receivers) {
      receiver.onMessage = () =>
        void (firstAt.has(receiver.name) || firstAt.set(receiver.name, clock.now().monotonicMs));
    }
    for (let index = 0; index < 50; index += 1) {
      a.publish("t", `a ${index}`);
      b.publish("t", `b ${index}`);
      clock.advanceBy(0.5);
    }
    clock.advanceBy(20);
    const inOrder = (sender: string): string[] =>
      Array.from({ length: 50 }, (_, index) => `${sender} ${index}`);
    for (const receiver of receivers) {
      for (const sender of ["a", "b"]) {
        expect(receiver.texts.filter((text) => text.startsWith(sender))).toEqual(inOrder(sender));
      }
    }
    expect(receivers[0]?.texts).not.toEqual(receivers[1]?.texts);
    expect(firstAt.get("c")).not.toBe(firstAt.get("d"));
    const sentOrder = inOrder("a").flatMap((text, index) => [text, `b ${index}`]);
    expect(receivers[0]?.texts).not.toEqual(sentOrder);
  });

  test("a simulated link's delays depend on the random seed, but not on other links' traffic", () => {
    const run = (noise: boolean, seed: string): string => {
      start({}, seed);
      const [a, b] = [connect("a"), connect("b", ["t"])];
      const c = connect("c", ["noise"]);
      const log: string[] = [];
      b.onMessage = (_, data) =>
        void log.push(`${Buffer.from(data).toString()} at ${clock.now().monotonicMs}`);
      for (let index = 0; index < 20; index += 1) {
        a.publish("t", `${index}`);
        if (noise) for (let extra = 0; extra < index; extra += 1) a.publish("noise", "x");
        if (noise) c.connection.probe("nobody");
        clock.advanceBy(3);
      }
      clock.advanceBy(50);
      return log.join("\n");
    };
    expect(run(false, "one")).toBe(run(false, "one"));
    expect(run(true, "one")).toBe(run(false, "one"));
    expect(run(false, "two")).not.toBe(run(false, "one"));
  });

  test("a flush on the in-memory network resolves as virtual time advances, and rejects on a disconnect", async () => {
    const a = connect("a");
    const outcomes: string[] = [];
    a.connection.flush().then(() => outcomes.push("taken"));
    await Promise.resolve();
    expect(outcomes).toEqual([]);
    clock.advanceBy(10);
    await Promise.resolve();
    expect(outcomes).toEqual(["taken"]);
    const second = a.connection.flush();
    network.disconnect("a");
    await expect(second).rejects.toMatchObject({ code: "BUS_CLOSED" });
  });
});

describe("MemoryNetwork faults", () => {
  test("a simulated disconnect loses in-flight messages, and the reconnect restores subscriptions", () => {
    const [a, b] = [connect("a", ["to.a"]), connect("b", ["to.b"])];
    a.publish("to.b", "from the dropped");
    b.publish("to.a", "to the dropped");
    network.disconnect("a");
    network.reconnect("a", { serverId: "s2" });
    clock.advanceBy(20);
    expect([a.texts, b.texts]).toEqual([[], []]);
    expect(a.statuses).toEqual([{ kind: "disconnected" }, { kind: "connected", epoch: 2, serverId: "s2" }]);
    expect(b.statuses).toEqual([]);
    b.publish("to.a", "again");
    clock.advanceBy(20);
    expect(a.texts).toEqual(["again"]);
  });

  test("a simulated partition silently drops messages between its sides", () => {
    const [a, b, c] = [connect("a", ["p.a", "t"]), connect("b", ["p.b", "t"]), connect("c", ["p.c", "t"])];
    a.publish("t", "under way");
    network.partition([["a"], ["b", "c"]]);
    a.publish("t", "cut");
    b.publish("t", "same side");
    a.connection.probe("p.b");
    b.connection.probe("p.a");
    b.connection.probe("p.c");
    clock.advanceBy(20);
    expect([a.texts, b.texts, c.texts]).toEqual([[], [], ["same side"]]);
    expect([a.noResponders, b.noResponders]).toEqual([["p.b"], ["p.a"]]);
    expect([a, b, c].flatMap((peer) => peer.statuses)).toEqual([]);
    network.heal();
    a.publish("t", "healed");
    clock.advanceBy(20);
    expect([b.texts, c.texts]).toEqual([["healed"], ["same side", "healed"]]);
  });

  test("in a simulated black-hole partition, a liveness probe of a node on the other side gets no reply", () => {
    const a = connect("a");
    connect("b", ["p.b"]);
    network.partition([["a"], ["b"]], { blackHole: true });
    a.connection.probe("p.b");
    a.connection.probe("p.nobody");
    clock.advanceBy(20);
    expect(a.noResponders).toEqual(["p.nobody"]);
  });

  test("nodes not listed in a simulated partition form one side together", () => {
    const [a, b, c] = [connect("a", ["t"]), connect("b", ["t"]), connect("c", ["t"])];
    network.partition([["a"]]);
    b.publish("t", "x");
    clock.advanceBy(20);
    expect([a.texts, c.texts]).toEqual([[], ["x"]]);
  });

  test("a killed simulated node's last messages arrive before liveness probes report it gone", () => {
    fc.assert(
      fc.property(fc.string({ minLength: 1, maxLength: 8 }), (seed) => {
        start({}, seed);
        const [a, b] = [connect("a", ["to.a"]), connect("b", ["to.b"])];
        a.publish("to.b", "last words");
        b.publish("to.a", "too late");
        network.kill("a");
        b.connection.probe("to.a");
        clock.advanceBy(30);
        expect(a.calls).toEqual([]);
        expect(b.calls.map((call) => call.kind)).toEqual(["message", "noResponders"]);
        expect(a.publish("to.b", "from the dead")).toBe(false);
      }),
    );
  });

  test("a restarted simulated node receives no messages meant for its predecessor", () => {
    const b = connect("b");
    connect("a", ["to.a"]);
    b.publish("to.a", "for the former");
    network.kill("a");
    const again = connect("a", ["to.a"]);
    clock.advanceBy(20);
    expect(again.texts).toEqual([]);
    expect([again.connection.epoch, again.connection.connected]).toEqual([1, true]);
    expect(() => connect("a")).toThrow(/a name that no open connection uses/);
  });

  test("a paused simulated node receives its messages in order when it resumes", () => {
    const [a, b] = [connect("a", ["to.a"]), connect("b")];
    network.pause("a");
    for (let index = 0; index < 5; index += 1) b.publish("to.a", `${index}`);
    b.connection.probe("to.a");
    clock.advanceBy(1_000);
    expect([a.texts, b.noResponders]).toEqual([[], []]);
    network.disconnect("a");
    network.resume("a");
    expect(a.texts).toEqual(["0", "1", "2", "3", "4"]);
    expect(a.statusKinds).toEqual(["disconnected"]);
  });

  test("the simulated network announces a node's disconnect only to the peers that can reach it", () => {
    start({ advisories: true });
    const [a, b, c] = [connect("a"), connect("b"), connect("c")];
    network.partition([["c"]]);
    network.kill("a");
    clock.advanceBy(20);
    expect([a.advisories, b.advisories, c.advisories]).toEqual([[], ["a"], []]);
    network.heal();
    network.disconnect("b");
    clock.advanceBy(20);
    expect([b.advisories, c.advisories]).toEqual([["a"], ["b"]]);
  });

  test("simulated nodes can connect to different bus servers", () => {
    const [a, b] = [connect("a", [], "s1"), connect("b", [], "s2")];
    expect([a.connection.serverId, b.connection.serverId]).toEqual(["s1", "s2"]);
  });
});

describe("MemoryNetwork one-way loss, delay and duplication", () => {
  test("a simulated one-way fault loses messages in that direction only", () => {
    const [a, b] = [connect("a", ["to.a"]), connect("b", ["to.b"])];
    const end = network.deafen("a", "b");
    a.publish("to.b", "lost");
    b.publish("to.a", "heard");
    clock.advanceBy(20);
    end();
    a.publish("to.b", "heard");
    clock.advanceBy(20);
    expect([a.texts, b.texts]).toEqual([["heard"], ["heard"]]);
    expect(network.effects.lostOneWay).toBe(1);
  });

  test("a congested simulated link delays messages in order, and then recovers", () => {
    const [a, b] = [connect("a"), connect("b", ["t"])];
    const end = network.clog("a", "b", 100);
    a.publish("t", "slow");
    clock.advanceBy(100);
    expect(b.texts).toEqual([]);
    end();
    a.publish("t", "behind it");
    clock.advanceBy(20);
    expect(b.texts).toEqual(["slow", "behind it"]);
  });

  test("the in-memory network delivers frames twice while duplication is on", () => {
    const [a, b] = [connect("a"), connect("b", ["t"])];
    const end = network.repeat("a", "b");
    a.publish("t", "one");
    end();
    end();
    a.publish("t", "two");
    clock.advanceBy(20);
    expect(b.texts).toEqual(["one", "one", "two"]);
  });

  test("simulated network partitions can overlap, and affect only the listed nodes", () => {
    const [a, b, c] = [connect("a", ["t"]), connect("b", ["t"]), connect("c")];
    const ends = [network.cut([["a"], ["c"]]), network.cut([["a", "b"], ["c"]])];
    c.publish("t", "for nobody");
    ends[1]?.();
    c.publish("t", "for b");
    ends[0]?.();
    c.publish("t", "for both");
    clock.advanceBy(20);
    expect([a.texts, b.texts]).toEqual([["for both"], ["for b", "for both"]]);
  });

  test("the simulated network silently loses messages sent before the sender notices its disconnect", () => {
    const [a, b] = [connect("a"), connect("b", ["t"])];
    network.disconnectUnnoticed("a");
    expect(a.connection.connected).toBe(true);
    expect(a.connection.publish("t", Uint8Array.of(1))).toBe(true);
    expect(a.connection.probe("nobody")).toBe(true);
    network.noticeDrop("a");
    expect(a.connection.connected).toBe(false);
    expect(a.connection.publish("t", Uint8Array.of(1))).toBe(false);
    network.reconnect("a");
    a.publish("t", "again");
    clock.advanceBy(20);
    expect(b.texts).toEqual(["again"]);
  });

  test("a flush on a dropped simulated connection rejects once the drop is detected", async () => {
    const a = connect("a");
    network.disconnectUnnoticed("a");
    const flushed = a.connection.flush();
    clock.advanceBy(100);
    network.reconnect("a");
    await expect(flushed).rejects.toMatchObject({ code: "BUS_CLOSED" });
  });
});
