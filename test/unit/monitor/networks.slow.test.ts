import { describe, expect, test } from "vitest";
import { Cluster, type SimulatedNode } from "./cluster.ts";

/** Starts `count` nodes on each server, lets them meet, and clears the recorded effects. */
function onServers(counts: Record<string, number>, delayMs = 0) {
  const cluster = new Cluster();
  cluster.answersQueries = true;
  cluster.extraDelayMs = (from, to) => (from.server === to.server ? 0 : delayMs);
  const nodes = Object.entries(counts).flatMap(([server, count]) =>
    Array.from({ length: count }, (_, index) => cluster.start(`${server}-${100 + index}`, { server })),
  );
  cluster.run(3_000 + 6 * delayMs);
  expect(cluster.disagreements()).toEqual([]);
  cluster.recorded.length = 0;
  const node = (server: string, index = 0): SimulatedNode => {
    const found = nodes.filter((each) => each.server === server)[index];
    if (found === undefined) throw new Error(`no node ${index} on ${server}`);
    return found;
  };
  return { cluster, nodes, node };
}

/** Runs the cluster for `ms`, and returns how long after the start each node declared `peer` down. */
function timesToDown(cluster: Cluster, peer: SimulatedNode, ms: number): number[] {
  const startMs = cluster.nowMs;
  cluster.run(ms);
  return cluster.of("down").flatMap(({ atMs, effect }) => (effect.node === peer.id ? [atMs - startMs] : []));
}

const discovered = (cluster: Cluster, node: SimulatedNode) => cluster.of("discovered", node)[0];

describe("discovery", () => {
  test("a node without peers starts once the discovery period has passed", () => {
    const cluster = new Cluster();
    const node = cluster.start("alone");
    cluster.run(5_000);
    expect(discovered(cluster, node)).toMatchObject({ atMs: 300, effect: { alone: true } });
  });

  test.each([200, 1_000])("a starting node waits for a peer with a network delay of %i ms", (delayMs) => {
    const { cluster } = onServers({ near: 1 }, delayMs);
    const far = cluster.start("far", { server: "far" });
    cluster.run(5_000);
    expect(discovered(cluster, far)?.effect.alone).toBe(false);
  });

  test("a starting node waits for a stalled peer", () => {
    const { cluster, node } = onServers({ s1: 1 });
    cluster.freeze(node("s1"));
    const second = cluster.start("second");
    cluster.run(7_500);
    cluster.thaw(node("s1"));
    cluster.run(1_000);
    expect(discovered(cluster, second)?.effect.alone).toBe(false);
  });

  test("two nodes starting together both discover a distant peer before becoming ready", () => {
    const { cluster, node } = onServers({ near: 1 }, 400);
    const starters = ["x", "y"].map((name) => cluster.start(name, { server: "far" }));
    cluster.run(4_000);
    for (const starter of starters) {
      const met = cluster.of("up", starter).find(({ effect }) => effect.peer.id === node("near").id);
      expect(met?.atMs).toBeLessThanOrEqual(discovered(cluster, starter)?.atMs ?? 0);
    }
    expect(cluster.disagreements()).toEqual([]);
  });

  test("a node that starts alone still finds a peer that appears before discovery ends", () => {
    const cluster = new Cluster();
    cluster.extraDelayMs = (from, to) => (from === to ? 0 : 400);
    const first = cluster.start("first");
    cluster.reaches = () => false;
    const second = cluster.start("second");
    cluster.run(200);
    cluster.reaches = () => true;
    cluster.run(4_000);
    expect([first, second].map((node) => discovered(cluster, node)?.effect.alone)).toEqual([false, false]);
  });

  test("two starting nodes find each other even if a third node on the bus hangs", () => {
    const { cluster, node } = onServers({ s1: 1 });
    cluster.freeze(node("s1"));
    const startMs = cluster.nowMs;
    const starters = ["x", "y"].map((name) => cluster.start(name));
    cluster.run(10_000);
    for (const starter of starters) {
      expect(discovered(cluster, starter)).toMatchObject({ atMs: startMs + 8_300, effect: { alone: false } });
      expect(cluster.of("log", starter)[0]?.effect.message).toContain("does not reply");
    }
  });

  test("a starting node detects a peer's failure even if it missed the failure reports", () => {
    const { cluster, node } = onServers({ s1: 2 });
    cluster.loses = (_, { kind }) => kind === "rumour";
    const starter = cluster.start("a");
    cluster.run(50);
    cluster.kill(node("s1", 1));
    cluster.run(1_200);
    expect(starter.up).toEqual([node("s1").id]);
  });

  test("a starting node stops waiting for a frozen peer when that peer is killed", () => {
    const { cluster, node } = onServers({ s1: 1 });
    cluster.freeze(node("s1"));
    const second = cluster.start("second");
    cluster.run(50);
    cluster.kill(node("s1"));
    cluster.run(500);
    expect(discovered(cluster, second)?.effect.alone).toBe(true);
  });
});

describe("long round trips", () => {
  test("a handshake with a high-latency peer does not trigger a second state transfer", () => {
    const { cluster, node } = onServers({ near: 1 }, 1_000);
    const far = cluster.start("far", { server: "far" });
    cluster.run(8_000);
    expect(cluster.disagreements()).toEqual([]);
    expect(cluster.of("rejoined")).toEqual([]);
    expect(node("near").membership.counts.challenges).toBeLessThanOrEqual(4);
    for (const [from, to] of [
      [far, node("near")],
      [node("near"), far],
    ] as const)
      expect(from.membership.roundTripMs(to.id)).toBeCloseTo(2_004, -1);
  });

  test("a node measures a peer's round-trip time again if a stall inflated the first measurement", () => {
    const { cluster, node } = onServers({ s1: 1 });
    cluster.freeze(node("s1"));
    const second = cluster.start("second");
    cluster.run(2_000);
    cluster.thaw(node("s1"));
    cluster.run(10);
    expect(second.membership.roundTripMs(node("s1").id)).toBeGreaterThan(1_900);
    cluster.run(1_200);
    expect(second.membership.roundTripMs(node("s1").id)).toBeLessThan(10);
  });

  test("after moving to another bus server, a node measures its peers' round-trip times again", () => {
    const { cluster, nodes, node } = onServers({ near: 10 }, 200);
    const mover = node("near");
    const others = nodes.filter((each) => each !== mover);
    const measuredByMover = () => others.filter(({ id }) => mover.membership.roundTripMs(id) >= 400);
    cluster.disconnect(mover);
    cluster.reconnect(mover, "far");
    cluster.run(2_500);
    expect(others.filter(({ membership }) => membership.roundTripMs(mover.id) < 400)).toEqual([]);
    expect(measuredByMover().length).toBeLessThan(others.length);
    cluster.run(20_000);
    expect(measuredByMover()).toHaveLength(others.length);
  });

  test("a node with high latency to its bus server still detects a killed peer by probing it", () => {
    const cluster = new Cluster();
    cluster.link = { delayMs: [700, 700], loss: 0 };
    const [, victim] = [cluster.start("a"), cluster.start("b")];
    cluster.run(6_000);
    cluster.kill(victim);
    expect(timesToDown(cluster, victim, 3_500)).toHaveLength(1);
  });
});

describe("links between bus servers", () => {
  test.each([1, 3])(
    "a 9 s outage between two bus servers marks no node down (nodes per server: %i)",
    (count) => {
      const { cluster } = onServers({ hub: count, leaf: count });
      cluster.reaches = (from, to) => from.server === to.server;
      cluster.run(9_000);
      cluster.reaches = () => true;
      cluster.run(12_000);
      expect(cluster.of("down")).toEqual([]);
    },
  );

  test.each([8_300, 8_900, 9_500, 9_900])(
    "a link between bus servers that breaks or stalls for %i ms marks no node down",
    (ms) => {
      for (const reportsCuts of [true, false]) {
        const { cluster } = onServers({ hub: 2, leaf: reportsCuts ? 1 : 2 });
        cluster.reportsCuts = reportsCuts;
        const endMs = cluster.nowMs + ms;
        if (reportsCuts) cluster.reaches = (from, to) => from.server === to.server || cluster.nowMs >= endMs;
        else
          cluster.extraDelayMs = (from, to) =>
            from.server === to.server ? 0 : Math.max(0, endMs - cluster.nowMs);
        cluster.run(20_000);
        expect(cluster.of("down")).toEqual([]);
      }
    },
  );

  test.each([
    ["the current", true],
    ["an older", false],
  ])("a killed node is detected quickly after a NATS restart (nodes run %s version)", (_label, isNew) => {
    const { cluster, nodes, node } = onServers({ s1: 2 });
    const first = node("s1");
    if (!isNew)
      cluster.rewrites = (message) =>
        message.kind === "pulse" ? { ...message, server: undefined } : message;
    for (const each of nodes) cluster.disconnect(each);
    for (const each of nodes) {
      cluster.run(300);
      cluster.reconnect(each, "restarted");
    }
    cluster.run(1_500);
    cluster.kill(first);
    expect(timesToDown(cluster, first, 900)).toHaveLength(1);
  });

  test("a link between bus servers that breaks in only one direction marks no node down", () => {
    const { cluster } = onServers({ a: 3, b: 3 }, 75);
    cluster.reaches = (from, to) => from.server === to.server || from.server === "b";
    cluster.run(5_000);
    cluster.reaches = () => true;
    cluster.run(12_000);
    expect(cluster.of("down")).toEqual([]);
  });

  test.each([8_300, 9_000, 9_900])(
    "no node is declared down while peers reconnect after a %i ms network outage",
    (ms) => {
      const { cluster } = onServers({ a: 2, b: 4 }, 75);
      cluster.reportsCuts = false;
      cluster.reaches = (from, to) => from.server === to.server;
      cluster.run(ms);
      cluster.reaches = () => true;
      cluster.run(12_000);
      expect(cluster.of("down")).toEqual([]);
    },
  );

  test("nodes get a grace period to reconnect when their bus server shuts down", () => {
    const { cluster, nodes: all, node } = onServers({ s1: 5, other: 1 });
    const nodes = all.filter(({ server }) => server === "s1");
    for (const each of nodes) cluster.feed(each, { kind: "busStopping" });
    for (const each of nodes) {
      cluster.disconnect(each);
      cluster.run(1_500);
    }
    for (const each of nodes) cluster.reconnect(each, "restarted");
    cluster.run(12_000);
    expect(cluster.of("down")).toEqual([]);
    cluster.kill(node("restarted"));
    cluster.run(900);
    expect(cluster.of("down")).toHaveLength(5);
  });

  test("a stopping bus server does not delay failure detection for nodes on other servers", () => {
    const { cluster, node } = onServers({ a: 1, b: 2 });
    cluster.feed(node("a"), { kind: "busStopping" });
    cluster.kill(node("b"));
    expect(timesToDown(cluster, node("b"), 1_200)).toHaveLength(2);
  });

  test("a disconnected peer gets more time to reconnect if the link to its bus server then breaks", () => {
    const { cluster, node } = onServers({ a: 1, b: 2 });
    cluster.disconnect(node("b"));
    cluster.run(400);
    cluster.reaches = (from, to) => from.server === to.server;
    cluster.run(3_000);
    expect(cluster.of("down", node("a"))).toEqual([]);
  });

  test("nodes behind a broken link between bus servers are declared down after the grace period", () => {
    const { cluster, node } = onServers({ hub: 2, leaf: 2 });
    cluster.reaches = (from, to) => from.server === to.server;
    const times = timesToDown(cluster, node("leaf"), 12_000);
    expect(times.map((ms) => Math.floor(ms / 1_000))).toEqual([10, 10]);
  });

  test("killed nodes are detected within a second if their bus server is still reachable", () => {
    const { cluster, node } = onServers({ a: 2, b: 4 }, 75);
    for (const index of [1, 2, 3]) cluster.kill(node("b", index));
    cluster.run(1_100);
    expect(cluster.disagreements()).toEqual([]);
  });

  test("a NATS disconnect notice about a node that is still connected does not mark the node down", () => {
    const cluster = new Cluster();
    const times = { disconnectGraceMs: 0 };
    const [observer, moved] = [cluster.start("a", { times }), cluster.start("b", { times })];
    cluster.run(1_000);
    cluster.feed(observer, { kind: "advisory", node: moved.id });
    cluster.run(2_000);
    expect(cluster.of("down")).toEqual([]);
  });

  test("a killed node on another NATS server is detected quickly even if two peers there hang", () => {
    const { cluster, node } = onServers({ a: 1, b: 4 });
    for (const index of [1, 2]) cluster.freeze(node("b", index));
    cluster.kill(node("b", 0));
    expect(timesToDown(cluster, node("b", 0), 2_600)).toHaveLength(2);
  });
});

describe("queries to the server of a disconnected peer", () => {
  test.each([1, 2, 5])("%i killed nodes that leave their server empty are detected quickly", (count) => {
    const { cluster, nodes } = onServers({ a: 1, b: 1, c: count });
    for (const node of nodes.slice(2)) cluster.kill(node);
    cluster.run(1_000);
    expect(cluster.of("down")).toHaveLength(2 * count);
    const asked = cluster.of("queryServer").map(({ effect }) => effect.serverName);
    expect(asked).toEqual(Array(2 * count).fill("name of c"));
  });

  test("the server is not queried if a peer on it replies", () => {
    const { cluster, node } = onServers({ a: 1, b: 2 });
    cluster.kill(node("b"));
    expect(timesToDown(cluster, node("b"), 1_000)).toHaveLength(2);
    expect(cluster.of("queryServer")).toEqual([]);
  });

  test("the server is queried if its only other peer hangs", () => {
    const { cluster, node } = onServers({ a: 1, b: 2 });
    cluster.freeze(node("b", 1));
    cluster.kill(node("b"));
    expect(timesToDown(cluster, node("b"), 1_600)).toHaveLength(1);
  });

  test("the late reply of a distant server counts", () => {
    const { cluster, node } = onServers({ a: 1, b: 1 }, 400);
    cluster.kill(node("b"));
    expect(timesToDown(cluster, node("b"), 2_000)).toHaveLength(1);
  });

  test("a kill is detected quickly after a change of server whose hello was lost", () => {
    const { cluster, node } = onServers({ a: 1, b: 1 });
    cluster.loses = (_, { kind }) => kind === "hello";
    cluster.disconnect(node("b"));
    cluster.reconnect(node("b"), "c");
    cluster.run(2_000);
    cluster.kill(node("c"));
    expect(timesToDown(cluster, node("c"), 1_000)).toHaveLength(1);
  });

  test("a server that does not reply is queried once a second", () => {
    const { cluster, node } = onServers({ a: 1, b: 5 });
    cluster.reaches = (from, to) => from.server === to.server;
    cluster.run(4_900);
    expect(cluster.of("queryServer", node("a"))).toHaveLength(5);
  });

  test("the reply of a restarted server does not shorten the grace period", () => {
    const { cluster, node } = onServers({ a: 1, b: 1 });
    cluster.answersQueries = false;
    cluster.disconnect(node("b"));
    cluster.run(500);
    cluster.feed(node("a"), { kind: "absent", node: node("b").id, serverId: "restarted" });
    expect(timesToDown(cluster, node("b"), 9_000)).toEqual([]);
    expect(timesToDown(cluster, node("b"), 1_000)).toHaveLength(1);
  });

  test("a peer that reconnects within disconnectGraceMs stays up", () => {
    const { cluster, node } = onServers({ a: 1, b: 1 });
    cluster.disconnect(node("b"));
    cluster.run(700);
    cluster.reconnect(node("b"), "c");
    expect(timesToDown(cluster, node("c"), 12_000)).toEqual([]);
  });
});

describe("a congested link between bus servers", () => {
  /** Delays what the hub sends to the leaf by 25 s, while data of the first hub node keeps arriving at the first leaf node. */
  function congest() {
    const world = onServers({ hub: 3, leaf: 2 });
    const { cluster, node } = world;
    const endMs = cluster.nowMs + 25_000;
    cluster.extraDelayMs = (from, to) =>
      from.server === "hub" && to.server === "leaf" ? Math.max(0, endMs - cluster.nowMs) : 0;
    for (let ms = 0; ms < 25_000; ms += 500)
      cluster.clock.after(ms, () => cluster.feed(node("leaf"), { kind: "heard", from: node("hub").id }));
    return world;
  }

  test("nodes that receive data over a congested link do not declare the sending nodes down", () => {
    const { cluster } = congest();
    cluster.run(40_000);
    expect(cluster.of("down")).toEqual([]);
  });

  test("a hung node behind a congested link is declared down once the congestion clears", () => {
    const { cluster, node } = congest();
    cluster.freeze(node("hub", 2));
    const times = timesToDown(cluster, node("hub", 2), 40_000);
    expect(times.map((ms) => (ms <= 8_100 ? "at once" : ms <= 28_000 ? "after the queue" : ms))).toEqual([
      "at once",
      "at once",
      "after the queue",
      "after the queue",
    ]);
  });

  test("traffic from a hung node's bus server delays declaring that node down by about a minute at most", () => {
    const { cluster, node } = onServers({ a: 1, b: 2 });
    cluster.reportsCuts = false;
    // Only the pings are lost, so the pinged node still sees the observer as up.
    cluster.loses = (from, message) => from === node("a") && message.kind === "hello";
    cluster.freeze(node("b"));
    const [, remote] = timesToDown(cluster, node("b"), 75_000);
    expect(Math.round((remote ?? 0) / 10_000)).toBe(7);
  });

  test.each([0, 1_000])(
    "a hung node is declared down after the heartbeat timeout (network delay: %i ms)",
    (delayMs) => {
      const { cluster, node } = onServers({ a: 2, b: 2, c: 1 }, delayMs);
      for (const server of ["b", "c"]) cluster.freeze(node(server));
      cluster.run(8_050 + delayMs);
      expect(cluster.of("down")).toHaveLength(6);
    },
  );
});

describe("infrequent heartbeats", () => {
  /** Twenty nodes with these times have heartbeats as rare, relative to their timeouts, as 1,000 nodes with the defaults. */
  const times = { heartbeatMs: 20, suspectAfterMs: 600, deadAfterMs: 1_600 };
  function large() {
    const cluster = new Cluster();
    const nodes = Array.from({ length: 20 }, (_, index) => cluster.start(`n${100 + index}`, { times }));
    cluster.run(1_000);
    return { cluster, nodes };
  }

  test.each([1, 5])(
    "in a large cluster, every healthy node detects all hung peers in time (%i hung)",
    (count) => {
      const { cluster, nodes } = large();
      for (const node of nodes.slice(3, 3 + count)) cluster.freeze(node);
      cluster.run(1_500);
      expect(cluster.of("down")).toEqual([]);
      cluster.run(350);
      expect(cluster.of("down")).toHaveLength(count * (20 - count));
    },
  );

  test("a stall shorter than the heartbeat timeout marks no node down", () => {
    const { cluster, nodes } = large();
    for (const node of nodes.slice(3, 5)) cluster.freeze(node);
    cluster.run(1_400);
    for (const node of nodes.slice(3, 5)) cluster.thaw(node);
    cluster.run(3_000);
    expect(cluster.of("down")).toEqual([]);
  });

  test("when one node cannot hear a peer, the other nodes do not suspect that peer", () => {
    const { cluster, nodes } = large();
    cluster.reportsCuts = false;
    cluster.reaches = (from, to) => from !== nodes[4] || to !== nodes[3];
    cluster.run(1_500);
    expect(nodes[3]?.membership.counts.rumoursSent).toBeGreaterThan(0);
    expect(cluster.of("suspect").map(({ on }) => on)).toEqual([nodes[3]?.id]);
  });

  test("a briefly stalled node is pinged only by the one peer assigned to probe it", () => {
    const { cluster, nodes } = large();
    for (const node of nodes.slice(3, 4)) cluster.freeze(node);
    cluster.run(1_200);
    const asks = cluster.of("send").filter(({ effect }) => effect.message.kind === "rumour");
    expect(new Set(asks.map(({ on }) => on))).toEqual(new Set([nodes[2]?.id]));
  });

  test("a node that hears from no peer does not report its peers as failed", () => {
    const { cluster, nodes } = large();
    cluster.reportsCuts = false;
    cluster.reaches = (_, to) => to !== nodes[3];
    cluster.run(3_000);
    expect(nodes[3]?.membership.counts.rumoursSent).toBe(0);
  });
});
