import { describe, expect, test } from "vitest";
import type { Pid } from "../../../src/kernel/ids.ts";
import {
  type ClusterOptions,
  MachineCluster,
  type MachineNode,
} from "../../support/clusters/machine-cluster.ts";
import { repeated } from "../marathon.ts";

type Choice = NonNullable<ClusterOptions["resolver"]>;

/** Partitions the cluster, registers x on both sides, and then heals the partition. */
function meet(seed: string, resolver?: Choice, names: readonly string[] = ["a", "b", "c", "d"]) {
  const cluster = new MachineCluster({ seed, ...(resolver === undefined ? {} : { resolver }) });
  const nodes = cluster.startMany(names);
  const [first, second] = [nodes[0] as MachineNode, nodes[2] as MachineNode];
  cluster.partition(nodes.slice(0, 2), nodes.slice(2));
  cluster.runUntil(() => nodes.every((node) => node.machine.nodes().length === 2), 20_000);
  for (const node of nodes) node.feed({ kind: "watching", scope: "default", names: true, groups: false });
  const older = first.spawn();
  const newer = second.spawn();
  first.register("x", older, { meta: "older" });
  cluster.run(500);
  second.register("x", newer, { meta: "newer" });
  cluster.run(500);
  cluster.heal();
  return { cluster, nodes, first, second, older, newer };
}

function agree(cluster: MachineCluster, nodes: readonly MachineNode[], holder: Pid | undefined): void {
  cluster.runUntil(
    () => cluster.clashes.length > 0 && nodes.every((node) => node.holder("x") === holder),
    20_000,
  );
  cluster.run(3_000);
  for (const node of nodes) expect(node.holder("x")).toBe(holder);
  // A node that was still receiving a snapshot gets the result as part of it, and emits no conflict event.
  const notified = nodes.map((node) => node.nameEvents.filter((event) => event.kind === "clash").length);
  expect(notified[0]).toBe(1);
  expect(Math.max(...notified)).toBe(1);
  expect(cluster.clashes.length).toBe(1);
}

describe("name clash after a two-way partition heals", () => {
  test("a name clash is resolved exactly once, by the node that registered the name first", () => {
    const { cluster, nodes, older, newer } = meet("once");
    agree(cluster, nodes, older);
    expect(cluster.clashes[0]?.contenders.map(({ pid, meta }) => [pid, meta])).toEqual([
      [older, "older"],
      [newer, "newer"],
    ]);
    expect(nodes.map((node) => node.machine.counters()["tables.resolverRuns"])).toEqual([1, 0, 0, 0]);
  });

  test("a name clash terminates only the losing process, and its exit reason names the clash", () => {
    const { cluster, nodes, second, older, newer } = meet("ends");
    agree(cluster, nodes, older);
    const reason = { kind: "nameClash", name: "x", winner: older };
    expect(second.exits).toEqual([{ kind: "exit", pid: newer, reason }]);
    expect(nodes.flatMap((node) => node.exits).length).toBe(1);
  });

  test("a name clash's loser is terminated only after the winner's node records the result", () => {
    for (const seed of ["pinned 1", "pinned 2", "pinned 3"]) {
      const { cluster, first, second } = meet(seed);
      const verdicts = (): number => first.nameEvents.filter(({ kind }) => kind === "clash").length;
      cluster.runUntil(() => verdicts() > 0 || second.exits.length > 0, 20_000);
      expect([verdicts(), second.exits.length]).toEqual([1, 0]);
      cluster.runUntil(() => second.exits.length > 0, 20_000);
    }
  });

  test("watchers are told when a process loses its name because of a clash", () => {
    const { cluster, nodes, older, newer } = meet("watched");
    agree(cluster, nodes, older);
    const ends = nodes.flatMap((node) => node.nameEvents.filter((event) => event.kind === "unregistered"));
    expect(ends.map(({ registration, reason }) => [registration.pid, reason])).toEqual([
      [newer, { kind: "nameClash", name: "x", winner: older }],
      [newer, { kind: "nameClash", name: "x", winner: older }],
    ]);
  });

  // 1. c loses x to a, and announces that.
  // 2. d, on the same side as c, has not met a or b yet and sees x as free.
  test("the losing side of a name clash cannot immediately register the name again", () => {
    for (const seed of ["stood by 1", "stood by 2", "stood by 3"]) {
      const { cluster, nodes, older } = meet(seed);
      const [a, b, , d] = nodes as [MachineNode, MachineNode, MachineNode, MachineNode];
      cluster.slow(a, d, 800);
      cluster.slow(b, d, 800);
      cluster.runUntil(() => d.holder("x") === undefined, 20_000);
      expect(d.machine.nodes().length).toBe(2);
      const request = d.register("x", d.spawn());
      cluster.runUntil(() => d.answers.has(request), 5_000);
      expect(d.answers.get(request)).toMatchObject({
        kind: "error",
        error: { code: "NAME_TAKEN", holder: older },
      });
      agree(cluster, nodes, older);
    }
  });

  test("a name clash's loser cannot regain the name while a node's view of the cluster is stale", () => {
    for (let round = 0; round < 8; round += 1) {
      const { cluster, nodes, second, older } = meet(`loser retries ${round}`);
      const [a, b, , d] = nodes as [MachineNode, MachineNode, MachineNode, MachineNode];
      cluster.slow(a, d, 800);
      cluster.slow(b, d, 800);
      cluster.runUntil(() => second.exits.length > 0, 20_000);
      expect(d.machine.nodes().length).toBe(2);
      const request = second.register("x", second.spawn());
      cluster.runUntil(() => second.answers.has(request), 5_000);
      expect(second.answers.get(request)).toMatchObject({ error: { code: "NAME_TAKEN", holder: older } });
      agree(cluster, nodes, older);
    }
  });

  // 1. a registers x. c is partitioned away and registers it too.
  // 2. b takes x over from a, and a learns of that late.
  // 3. The partition heals and c wins. c's entry must also replace a's, or a would start a second conflict.
  test("all nodes agree on a name clash's winner even if the loser had just taken the name over", () => {
    const cluster = new MachineCluster({ seed: "inherits" });
    const [a, b, c] = cluster.startMany(["a", "b", "c"]);
    if (a === undefined || b === undefined || c === undefined) throw new Error("three nodes");
    const [first, loser, winner] = [a.spawn(), b.spawn(), c.spawn()];
    a.register("x", first);
    cluster.run(100);
    cluster.partition([a, b], [c]);
    cluster.runUntil(() => c.machine.nodes().length === 1, 20_000);
    c.register("x", winner);
    cluster.run(100);
    cluster.slow(b, a, 2_500);
    b.register("x", loser, { takeover: true });
    cluster.run(10);
    cluster.heal();
    cluster.run(20_000);
    expect(cluster.clashes.map(({ contenders }) => contenders.map(({ pid }) => pid))).toEqual([
      [winner, loser],
    ]);
    for (const node of [a, b, c]) expect(node.holder("x")).toBe(winner);
    expect(a.exits).toEqual([]);
  });

  test("the loser of a name clash stays alive if the resolver chooses to only notify it", () => {
    const { cluster, nodes, first, older, newer } = meet("told", ({ contenders }) => ({
      winner: contenders[1]?.pid ?? "none",
      losers: "notify",
    }));
    agree(cluster, nodes, newer);
    const notice = { kind: "nameClash", name: "x", scope: "default", winner: newer };
    expect(first.notices).toEqual([{ kind: "notify", pid: older, notice }]);
    expect(nodes.flatMap((node) => node.exits)).toEqual([]);
  });

  test("a clash frees the name and notifies both processes if the resolver keeps neither", () => {
    const { cluster, nodes, older, newer } = meet("none", () => ({ winner: "none", losers: "notify" }));
    agree(cluster, nodes, undefined);
    const notified = nodes.flatMap((node) => node.notices.map((notice) => notice.pid));
    expect(new Set(notified)).toEqual(new Set([older, newer]));
    expect(nodes.flatMap((node) => node.exits)).toEqual([]);
    cluster.run(3_000);
    for (const node of nodes) expect(node.machine.counters()["tables.decisions"]).toBe(0);
  });

  test("a name clash is resolved by the default rule if the resolver picks an unknown process", () => {
    const { cluster, nodes, first, older } = meet("junk", () => ({
      winner: "nobody@0/1" as Pid,
      losers: "notify",
    }));
    agree(cluster, nodes, older);
    expect(first.machine.counters()["tables.resolverFailures"]).toBe(1);
  });

  test("a healed partition causes no name clash when both sides have the same holder", () => {
    const cluster = new MachineCluster({ seed: "same" });
    const nodes = cluster.startMany(["a", "b", "c", "d"]);
    const holder = (nodes[0] as MachineNode).spawn();
    (nodes[0] as MachineNode).register("x", holder);
    cluster.run(500);
    cluster.partition(nodes.slice(0, 2), nodes.slice(2));
    cluster.run(1_000);
    cluster.heal();
    cluster.run(15_000);
    expect(cluster.clashes).toEqual([]);
    for (const node of nodes) expect(node.holder("x")).toBe(holder);
  });

  test("the remaining nodes agree on a name if the node resolving its clash dies midway", () => {
    const { cluster, nodes, first, newer } = meet("dies");
    cluster.runUntil(() => cluster.clashes.length > 0, 20_000);
    first.kill();
    const rest = nodes.filter((node) => node !== first);
    cluster.runUntil(() => rest.every((node) => node.machine.nodes().length === 3), 20_000);
    cluster.run(3_000);
    for (const node of rest) expect([undefined, newer]).toContain(node.holder("x"));
    expect(new Set(rest.map((node) => node.holder("x"))).size).toBe(1);
  });
});

describe("name clash after a three-way partition heals", () => {
  test("a three-way name clash ends with one holder, and no clash is resolved twice", () => {
    for (let round = 0; round < 10; round += 1) {
      const cluster = new MachineCluster({ seed: `three-${round}`, delayMs: [0.1, 40] });
      const nodes = cluster.startMany(["a", "b", "c"]);
      cluster.partition(...nodes.map((node) => [node]));
      cluster.runUntil(() => nodes.every((node) => node.machine.nodes().length === 1), 20_000);
      const pids = nodes.map((node) => node.spawn());
      nodes.forEach((node, index) => {
        node.register("x", pids[index] as Pid);
      });
      cluster.run(500);
      cluster.heal();
      const agreed = () => new Set(nodes.map((node) => node.holder("x"))).size === 1;
      cluster.runUntil(() => cluster.clashes.length > 0 && agreed(), 30_000);
      cluster.run(5_000);
      expect(agreed()).toBe(true);
      expect(pids).toContain(nodes[0]?.holder("x"));
      expect(new Set(cluster.clashes.flatMap(({ contenders }) => contenders.map(({ pid }) => pid)))).toEqual(
        new Set(pids),
      );
      const sets = cluster.clashes.map(({ contenders }) => contenders.map(({ pid }) => pid).join());
      expect(new Set(sets).size).toBe(sets.length);
      expect(nodes.flatMap((node) => node.exits).length).toBe(2);
    }
  });
});

describe("registering while a partition heals", () => {
  test("registering while a partition heals never silently takes a name from a live holder", () => {
    for (let round = 0; round < repeated(12); round += 1) {
      const { cluster, nodes, older, newer } = meet(`standby-${round}`, ({ contenders }) => ({
        winner: contenders.at(-1)?.pid ?? "none",
        losers: "exit",
      }));
      const holders = new Set<Pid>([older, newer]);
      const standbys = nodes.map((node) => node.spawn());
      for (let step = 0; step < 150; step += 1) {
        cluster.run(10);
        const index = step % nodes.length;
        nodes[index]?.register("x", standbys[index] as Pid);
      }
      cluster.run(15_000);
      for (const node of nodes) {
        for (const answer of node.answers.values()) {
          if (answer.kind === "registration") holders.add(answer.registration.pid);
        }
        expect(node.holder("x")).toBe(nodes[0]?.holder("x"));
      }
      const ended = new Set(nodes.flatMap((node) => node.exits.map(({ pid }) => pid)));
      for (const holder of holders) expect(ended.has(holder) || nodes[0]?.holder("x") === holder).toBe(true);
    }
  });
});
