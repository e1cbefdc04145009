import { describe, expect, test } from "vitest";
import type { NodeDownCause } from "../../../src/kernel/exit-reason.ts";
import { Cluster, type SimulatedNode } from "./cluster.ts";

/** Returns a cluster whose nodes all see each other, with the recorded effects cleared. */
function settled(
  count: number,
  prepare?: (cluster: Cluster) => void,
): { cluster: Cluster; nodes: SimulatedNode[] } {
  const cluster = new Cluster();
  prepare?.(cluster);
  const nodes = cluster.startMany(count);
  cluster.run(1_000);
  expect(cluster.disagreements()).toEqual([]);
  cluster.recorded.length = 0;
  return { cluster, nodes };
}

function at(nodes: readonly SimulatedNode[], index: number): SimulatedNode {
  const node = nodes[index];
  if (node === undefined) throw new Error(`no node ${index}`);
  return node;
}

function downs(cluster: Cluster, of: SimulatedNode): { on: string; afterMs: number; cause: NodeDownCause }[] {
  return cluster
    .of("down")
    .filter((entry) => entry.effect.node === of.id)
    .map(({ on, atMs, effect }) => ({ on, afterMs: atMs - startMs, cause: effect.cause }));
}

let startMs = 0;
function mark(cluster: Cluster): void {
  startMs = cluster.nowMs;
}

describe("detecting a node's closed connection", () => {
  test("all peers declare a killed node down soon after its grace period for reconnecting ends", () => {
    const { cluster, nodes } = settled(5);
    mark(cluster);
    cluster.kill(at(nodes, 2));
    cluster.run(2_000);
    const seen = downs(cluster, at(nodes, 2));
    expect(seen.map(({ cause }) => cause)).toEqual(Array(4).fill("disconnected"));
    const times = seen.map(({ afterMs }) => afterMs);
    expect(Math.min(...times)).toBeGreaterThanOrEqual(750);
    expect(Math.max(...times)).toBeLessThan(750 + 100 + 20);
    expect(Math.max(...times) - Math.min(...times)).toBeLessThan(15);
    expect(cluster.disagreements()).toEqual([]);
  });

  test("a disconnected node is declared down exactly when the grace period ends", () => {
    const { cluster, nodes } = settled(2, (made) => {
      made.link = { delayMs: [1, 1], loss: 0 };
    });
    const [first, second] = [at(nodes, 0), at(nodes, 1)];
    cluster.kill(second);
    cluster.run(300);
    const confirmedAt = cluster.of("probe", first).map(({ atMs }) => atMs);
    cluster.run(1_000);
    const [down] = cluster.of("down", first);
    // The first probe fails, the second follows 1 ms later, and its failure 1 ms after that starts the grace period.
    const firstRefused = confirmedAt.find((atMs) => confirmedAt.includes(atMs + 1));
    expect(down?.atMs).toBe((firstRefused ?? 0) + 2 + 750);
  });

  test("a node that reconnects within the grace period is never declared down", () => {
    const { cluster, nodes } = settled(4);
    cluster.disconnect(at(nodes, 1));
    cluster.run(600);
    cluster.reconnect(at(nodes, 1));
    cluster.run(5_000);
    expect(cluster.of("down")).toEqual([]);
    expect(at(nodes, 0).membership.counts.evidence).toBe(1);
  });

  test("a single failed probe does not mark a node as disconnected", () => {
    const { cluster, nodes } = settled(3);
    cluster.feed(at(nodes, 0), { kind: "noResponders", node: at(nodes, 1).id });
    cluster.run(3_000);
    expect(cluster.of("down")).toEqual([]);
    expect(at(nodes, 0).membership.counts.evidence).toBe(0);
    expect(cluster.of("probe", at(nodes, 0))[0]?.effect.node).toBe(at(nodes, 1).id);
  });

  test("three nodes that die together are all declared down quickly", () => {
    const { cluster, nodes } = settled(6);
    mark(cluster);
    for (const index of [2, 3, 4]) cluster.kill(at(nodes, index));
    cluster.run(3_000);
    for (const index of [2, 3, 4]) {
      const seen = downs(cluster, at(nodes, index));
      expect(seen.map(({ cause }) => cause)).toEqual(Array(3).fill("disconnected"));
      expect(Math.max(...seen.map(({ afterMs }) => afterMs))).toBeLessThan(1_200);
    }
  });

  test("only one node broadcasts the failure of a dead peer", () => {
    const { cluster, nodes } = settled(10);
    cluster.kill(at(nodes, 4));
    cluster.run(2_000);
    const rumours = cluster.of("broadcast").filter(({ effect }) => effect.message.kind === "rumour");
    expect(new Set(rumours.map(({ on }) => on)).size).toBe(1);
    expect(rumours.length).toBeLessThanOrEqual(3);
  });

  test("a live node refutes a false failure report with a heartbeat", () => {
    const { cluster, nodes } = settled(4);
    const [liar, about] = [at(nodes, 0), at(nodes, 1)];
    const message = { kind: "rumour", about: about.id, silent: false, silentMs: undefined } as const;
    for (const node of nodes.slice(1)) cluster.feed(node, { kind: "message", from: liar.id, message });
    cluster.run(110);
    expect(cluster.of("beat", about).length).toBeGreaterThanOrEqual(1);
    cluster.run(3_000);
    expect(cluster.of("down")).toEqual([]);
  });

  test("a NATS disconnect notice alone does not mark a node down while it is still connected", () => {
    const { cluster, nodes } = settled(3);
    mark(cluster);
    cluster.kill(at(nodes, 2));
    for (const node of nodes.slice(0, 2)) cluster.feed(node, { kind: "advisory", node: at(nodes, 2).id });
    cluster.run(1_000);
    expect(downs(cluster, at(nodes, 2)).map(({ afterMs }) => afterMs)).toEqual([750, 750]);

    cluster.recorded.length = 0;
    cluster.feed(at(nodes, 0), { kind: "advisory", node: at(nodes, 1).id });
    cluster.run(3_000);
    expect(cluster.of("down")).toEqual([]);
  });

  test("a node that is connected but silent is declared down only by the heartbeat timeout", () => {
    const { cluster, nodes } = settled(2);
    const [first, second] = [at(nodes, 0), at(nodes, 1)];
    // The node's messages are lost, but probes of it still succeed.
    cluster.reaches = (from) => from !== second;
    for (let time = 0; time < 2; time += 1) cluster.feed(first, { kind: "noResponders", node: second.id });
    expect(first.membership.counts.evidence).toBe(1);
    cluster.run(5_000);
    expect(cluster.of("down", first)).toEqual([]);
    cluster.run(5_000);
    expect(cluster.of("down", first).map(({ effect }) => effect.cause)).toEqual(["silent"]);
  });
});

test("a disconnected node is declared down only if a recent liveness probe has failed", () => {
  const { cluster, nodes } = settled(2);
  const [first, second] = [at(nodes, 0), at(nodes, 1)];
  cluster.reportsCuts = false;
  cluster.reaches = (from) => from !== second;
  for (const afterMs of [0, 1, 100, 200, 300, 400]) {
    cluster.clock.after(afterMs, () => cluster.feed(first, { kind: "noResponders", node: second.id }));
  }
  cluster.run(850);
  expect(first.membership.counts.evidence).toBe(1);
  expect(cluster.of("down")).toEqual([]);
  cluster.feed(first, { kind: "noResponders", node: second.id });
  expect(cluster.of("down").length).toBe(1);
});

test("a node that resumes from a stall ignores liveness probes that failed before the stall", () => {
  const cluster = new Cluster();
  const times = { probeEveryMs: 500, disconnectGraceMs: 1_500 };
  const [observer, gone] = [cluster.start("a", { times }), cluster.start("b", { times })];
  cluster.run(1_000);
  cluster.disconnect(gone);
  cluster.run(1_300);
  expect(observer.membership.counts.evidence).toBe(1);
  cluster.freeze(observer);
  cluster.run(20);
  cluster.reconnect(gone);
  cluster.run(60_000);
  observer.backlog = [];
  cluster.thaw(observer);
  cluster.reaches = (from) => from !== gone;
  cluster.reportsCuts = false;
  cluster.run(1_000);
  expect(cluster.of("down", observer)).toEqual([]);
});

describe("missing heartbeats", () => {
  test("a node suspected of failure answers a direct ping by broadcasting a heartbeat", () => {
    const { cluster, nodes } = settled(3);
    const quiet = at(nodes, 1);
    // The node's heartbeats are lost for a while, but it still receives pings.
    cluster.reaches = (from) => from !== quiet;
    cluster.reportsCuts = false;
    cluster.run(4_200);
    const asked = cluster.of("send").filter(({ effect }) => effect.message.kind === "rumour");
    expect(new Set(asked.map(({ effect }) => effect.to))).toEqual(new Set([quiet.id]));
    cluster.reaches = () => true;
    // Each peer pings it once a second, so it sends heartbeats ahead of its own schedule.
    cluster.recorded.length = 0;
    cluster.run(1_050);
    expect(cluster.of("beat", quiet).length).toBeGreaterThanOrEqual(2);
    expect(cluster.of("alive").length).toBe(2);
  });

  test("a frozen node is suspected after 3 s, down after 8 s, and rejoins when resumed", () => {
    const { cluster, nodes } = settled(4);
    const frozen = at(nodes, 1);
    mark(cluster);
    cluster.freeze(frozen);
    cluster.run(4_200);
    expect(cluster.of("suspect").map(({ effect }) => effect.node)).toEqual(Array(3).fill(frozen.id));
    expect(at(nodes, 0).membership.peer(frozen.id)?.state).toBe("suspect");
    cluster.run(5_000);
    const seen = downs(cluster, frozen);
    expect(seen.map(({ cause }) => cause)).toEqual(Array(3).fill("silent"));
    for (const { afterMs } of seen) {
      expect(afterMs).toBeGreaterThan(8_000 - 1_150);
      expect(afterMs).toBeLessThanOrEqual(8_150);
    }
    cluster.run(10_000);
    cluster.recorded.length = 0;
    cluster.thaw(frozen);
    cluster.run(1_500);
    expect(cluster.disagreements()).toEqual([]);
    // The frozen node noticed nothing. It sees its peers rejoin, and declares none of them down.
    expect(cluster.of("down")).toEqual([]);
    expect(new Set(cluster.of("rejoined", frozen).map(({ effect }) => effect.node)).size).toBe(3);
  });

  test("a node that stalls for less than suspectAfterMs is not suspected of failure", () => {
    const { cluster, nodes } = settled(4);
    for (let time = 0; time < 5; time += 1) {
      cluster.freeze(at(nodes, 1));
      cluster.run(1_700);
      cluster.thaw(at(nodes, 1));
      cluster.run(1_300);
    }
    expect(cluster.of("suspect")).toEqual([]);
    expect(cluster.of("down")).toEqual([]);
  });

  test("a suspected node that replies is marked alive, not removed", () => {
    const { cluster, nodes } = settled(3);
    cluster.freeze(at(nodes, 2));
    cluster.run(5_000);
    cluster.thaw(at(nodes, 2));
    cluster.run(1_000);
    expect(cluster.of("down")).toEqual([]);
    expect(cluster.of("suspect").length).toBe(2);
    expect(cluster.of("alive").length).toBe(2);
    expect(cluster.disagreements()).toEqual([]);
  });

  test("a node that resumes after a long freeze does not suspect its peers", () => {
    const { cluster, nodes } = settled(3);
    const stopped = at(nodes, 0);
    cluster.freeze(stopped);
    cluster.run(60_000);
    cluster.recorded.length = 0;
    // Drops the messages from the frozen minute. The node must not count its own freeze as its peers' silence.
    stopped.backlog = [];
    cluster.thaw(stopped);
    cluster.run(3_000);
    expect(cluster.of("suspect", stopped)).toEqual([]);
    expect(cluster.of("down", stopped)).toEqual([]);
    expect(cluster.disagreements()).toEqual([]);
  });

  test("after its own stall, a node probes a disconnected peer again before declaring it down", () => {
    const { cluster, nodes } = settled(3);
    const [observer, gone] = [at(nodes, 0), at(nodes, 1)];
    cluster.disconnect(gone);
    cluster.run(700);
    expect(observer.membership.counts.evidence).toBe(1);
    cluster.freeze(observer);
    cluster.run(20);
    cluster.reconnect(gone);
    cluster.run(5_000);
    observer.backlog = [];
    cluster.thaw(observer);
    cluster.run(200);
    expect(cluster.of("down", observer)).toEqual([]);
  });

  test("a node that stalls constantly still detects a dead peer eventually", () => {
    const { cluster, nodes } = settled(3);
    const [slow, alive, dead] = [at(nodes, 0), at(nodes, 1), at(nodes, 2)];
    cluster.freeze(dead);
    for (let time = 0; time < 60; time += 1) {
      cluster.freeze(slow);
      cluster.run(300);
      cluster.thaw(slow);
    }
    expect(slow.up).toEqual([alive.id]);
  });

  test("a large cluster sends heartbeats less often, but detects a hung node just as fast", () => {
    const { cluster, nodes } = settled(120);
    cluster.run(3_000);
    cluster.recorded.length = 0;
    cluster.run(12_000);
    const beats = cluster.of("beat").length;
    expect(beats).toBeGreaterThan(120 * 8);
    expect(beats).toBeLessThan(120 * 12);
    expect(cluster.of("suspect")).toEqual([]);
    mark(cluster);
    const frozen = at(nodes, 60);
    cluster.freeze(frozen);
    cluster.run(6_900);
    expect(cluster.of("down")).toEqual([]);
    cluster.run(1_200);
    expect(downs(cluster, frozen).length).toBe(119);
  });

  test("a peer with a longer heartbeat interval gets a longer timeout", () => {
    const cluster = new Cluster();
    const quick = cluster.start("quick", {
      times: { heartbeatMs: 200, suspectAfterMs: 600, deadAfterMs: 1_600 },
    });
    cluster.start("slow", { times: { heartbeatMs: 1_000 } });
    cluster.run(20_000);
    expect(cluster.of("suspect", quick)).toEqual([]);
    expect(cluster.disagreements()).toEqual([]);
  });

  test("a hung peer is still declared down if it announced a huge heartbeat interval", () => {
    const cluster = new Cluster();
    const honest = cluster.start("honest");
    const liar = cluster.start("liar", { times: { heartbeatMs: 1_000_000_000 } });
    cluster.run(1_000);
    cluster.freeze(liar);
    cluster.run(479_000);
    expect(honest.up).toEqual([liar.id]);
    cluster.run(2_000);
    expect(honest.up).toEqual([]);
  });
});

describe("bus outages", () => {
  test("a node disconnected from the bus declares its peers down after a grace period", () => {
    const { cluster, nodes } = settled(3);
    const cut = at(nodes, 0);
    mark(cluster);
    cluster.disconnect(cut);
    cluster.run(9_900);
    expect(cluster.of("down", cut)).toEqual([]);
    expect(cluster.of("suspect", cut)).toEqual([]);
    cluster.run(200);
    expect(cluster.of("down", cut).map(({ atMs }) => atMs - startMs)).toEqual([10_000, 10_000]);
    cluster.reconnect(cut);
    cluster.run(1_500);
    expect(cluster.disagreements()).toEqual([]);
  });

  test("a restart of the message bus causes no node to be declared down", () => {
    const { cluster, nodes } = settled(8);
    for (const node of nodes) cluster.disconnect(node);
    cluster.run(4_000);
    for (const node of nodes) {
      cluster.reconnect(node);
      // Probes of the nodes that have not reconnected yet fail.
      cluster.run(400);
    }
    cluster.run(5_000);
    expect(cluster.of("down")).toEqual([]);
    expect(at(nodes, 0).membership.counts.refusalsIgnored).toBeGreaterThan(2);
    expect(cluster.disagreements()).toEqual([]);
  });

  test("a peer that does not reconnect after a message bus restart is declared down after the grace period", () => {
    const { cluster, nodes } = settled(4);
    for (const node of nodes) cluster.disconnect(node);
    cluster.run(1_000);
    mark(cluster);
    for (const node of nodes.slice(1)) cluster.reconnect(node);
    cluster.run(9_500);
    expect(cluster.of("down").filter(({ on }) => on !== at(nodes, 0).id)).toEqual([]);
    cluster.run(1_000);
    expect(downs(cluster, at(nodes, 0)).map(({ afterMs }) => afterMs)).toEqual(Array(3).fill(10_000));
  });

  test("a NATS disconnect notice speeds up failure detection even after a NATS restart", () => {
    const { cluster, nodes } = settled(4);
    for (const node of nodes) cluster.disconnect(node);
    cluster.run(50);
    const rest = nodes.slice(1);
    for (const node of rest) cluster.reconnect(node);
    mark(cluster);
    for (const node of rest) cluster.feed(node, { kind: "advisory", node: at(nodes, 0).id });
    cluster.run(1_200);
    expect(downs(cluster, at(nodes, 0)).map(({ afterMs, cause }) => [afterMs, cause])).toEqual(
      Array(3).fill([750, "disconnected"]),
    );
  });

  test("nodes get 10 s to reconnect when all nodes on their NATS server vanish together", () => {
    const cluster = new Cluster();
    for (const index of [1, 2, 3]) cluster.start(`here${index}`, { server: "s1" });
    const there = [1, 2, 3].map((index) => cluster.start(`there${index}`, { server: "s2" }));
    cluster.run(1_000);
    cluster.recorded.length = 0;
    mark(cluster);
    for (const node of there) cluster.kill(node);
    cluster.run(9_000);
    expect(cluster.of("down")).toEqual([]);
    cluster.run(3_500);
    for (const node of there) {
      expect(downs(cluster, node).length).toBe(3);
      for (const { afterMs, cause } of downs(cluster, node)) {
        expect(cause).toBe("disconnected");
        expect(afterMs).toBeGreaterThanOrEqual(10_000);
        expect(afterMs).toBeLessThan(10_300);
      }
    }
  });

  test("a killed peer on the same bus server is declared down quickly", () => {
    const cluster = new Cluster();
    const observer = cluster.start("a-observer", { server: "s1" });
    const near = ["b", "c"].map((name) => cluster.start(name, { server: "s1" }));
    const far = ["d", "e", "f"].map((name) => cluster.start(name, { server: "s2" }));
    cluster.run(1_000);
    for (const node of [...near, ...far]) cluster.kill(node);
    cluster.feed(observer, { kind: "advisory", node: at(far, 0).id });
    cluster.run(2_000);
    expect(observer.up).toEqual([at(far, 1).id, at(far, 2).id]);
  });

  test("a node tracks which bus server a peer has reconnected to", () => {
    const cluster = new Cluster();
    const observer = cluster.start("a-observer", { server: "s1" });
    const moved = ["b", "c"].map((name) => cluster.start(name, { server: "s1" }));
    cluster.run(1_000);
    for (const node of moved) cluster.disconnect(node);
    cluster.run(100);
    for (const node of moved) cluster.reconnect(node, "s2");
    cluster.run(500);
    for (const node of moved) cluster.kill(node);
    cluster.run(5_000);
    expect(observer.up.length).toBe(2);
    cluster.run(6_000);
    expect(observer.up).toEqual([]);
  });

  test("a node that has just reconnected gives its peers time to reconnect before declaring them down", () => {
    const { cluster, nodes } = settled(3);
    const [back, other] = [at(nodes, 0), at(nodes, 1)];
    cluster.disconnect(back);
    cluster.run(200);
    cluster.kill(other);
    cluster.reconnect(back);
    cluster.run(5_000);
    expect(back.up).toContain(other.id);
    expect(at(nodes, 2).up).not.toContain(other.id);
    cluster.run(6_000);
    expect(back.up).not.toContain(other.id);
  });

  test("the membership protocol sends nothing while the bus is disconnected", () => {
    const { cluster, nodes } = settled(3);
    cluster.disconnect(at(nodes, 0));
    cluster.recorded.length = 0;
    cluster.feed(at(nodes, 0), { kind: "scopes", scopes: ["default", "other"] });
    cluster.run(5_000);
    const sent = ["send", "broadcast", "probe", "beat"] as const;
    expect(sent.flatMap((kind) => cluster.of(kind, at(nodes, 0)))).toEqual([]);
  });
});

test("a goodbye message marks a node down at once, and its later messages are ignored", () => {
  const { cluster, nodes } = settled(3);
  const leaver = at(nodes, 1);
  mark(cluster);
  cluster.feed(leaver, { kind: "goodbye" });
  cluster.run(10);
  expect(downs(cluster, leaver).map(({ cause }) => cause)).toEqual(["left", "left"]);
  cluster.recorded.length = 0;
  cluster.feed(at(nodes, 0), { kind: "heard", from: leaver.id });
  cluster.run(2_000);
  expect(cluster.of("send").filter(({ effect }) => effect.to === leaver.id)).toEqual([]);
  expect(leaver.membership.deadlineMs).toBeUndefined();
});
