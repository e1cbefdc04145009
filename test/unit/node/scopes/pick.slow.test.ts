import { describe, expect, onTestFinished, test, vi } from "vitest";
import { Entry } from "../../../../src/groups/entry.ts";
import { PositionIndex } from "../../../../src/groups/position-index.ts";
import { type ClusterNode, defineObject, type Groups, type PickStrategy } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const STRATEGIES = ["nearest", "random", "roundRobin"] as const;

const Counter = defineObject("counter", { state: () => ({}), calls: { touch: () => undefined } });

/** The names of the nodes of 60 picked members. */
function picks(groups: Groups, strategy: PickStrategy): readonly (string | undefined)[] {
  return Array.from({ length: 60 }, () => groups.pick("workers", strategy)?.node.split("@")[0]);
}

function picked(groups: Groups, strategy: PickStrategy): string {
  return [...new Set(picks(groups, strategy))].sort().join("");
}

/** Nodes a, b and c have one member each. A member keeps its node's drain open for as long as it may. */
async function start(scope?: string) {
  const shells = new Shells("pick");
  const [caller, a, b, c] = await shells.startAll("caller", "a", "b", "c");
  const groupsOf = async (node: ClusterNode) =>
    scope === undefined ? node.groups : (await shells.until(node.scope(scope))).groups;
  const groups = await groupsOf(caller);
  for (const node of [a, b, c])
    (await groupsOf(node)).join("workers", node.spawn(undefined, { onNotice: () => new Promise(() => {}) }));
  await shells.run(100);
  const drain = async (...nodes: ClusterNode[]) => {
    for (const node of nodes) void node.drain();
    await shells.run(50);
  };
  const suspect = async (name: string) => {
    const restore = shells.network.deafen(name, "caller");
    await shells.eventually(() =>
      caller.nodes().some((node) => node.name === name && node.state === "suspect"),
    );
    return restore;
  };
  return { shells, groups, a, b, c, drain, suspect };
}

describe("picking a group member", () => {
  test.each([
    ["the default namespace", undefined],
    ["a custom namespace", "jobs"],
  ])("nodes that are draining or suspected of failure are avoided in %s", async (_label, scope) => {
    const { a, drain, groups, shells, suspect } = await start(scope);
    await drain(a);
    expect(STRATEGIES.map((strategy) => picked(groups, strategy))).toEqual(["bc", "bc", "bc"]);
    expect(picks(groups, "roundRobin").filter((name) => name === "b")).toHaveLength(30);
    const restore = await suspect("b");
    expect(STRATEGIES.map((strategy) => picked(groups, strategy))).toEqual(["c", "c", "c"]);
    restore();
    await shells.eventually(() => picked(groups, "random") === "bc");
  });

  test("picking a group member prefers draining nodes to possibly failed ones", async () => {
    const { a, b, drain, groups, suspect } = await start();
    await drain(a, b);
    await suspect("c");
    expect(STRATEGIES.map((strategy) => picked(groups, strategy))).toEqual(["ab", "ab", "ab"]);
  });

  test("a draining node picks group members on nodes that are not draining, if any", async () => {
    const { a, b, c, drain } = await start();
    await drain(a);
    expect(STRATEGIES.map((strategy) => picked(a.groups, strategy))).toEqual(["bc", "bc", "bc"]);
    await drain(b, c);
    expect(STRATEGIES.map((strategy) => picked(a.groups, strategy))).toEqual(["a", "abc", "abc"]);
  });

  test.each(STRATEGIES)("a %s pick after a join, update or leave reads few members", async (strategy) => {
    const { a } = await start();
    const spies = [vi.spyOn(Entry.prototype, "toMember"), vi.spyOn(PositionIndex.prototype, "put")];
    onTestFinished(() => void vi.restoreAllMocks());
    const workers = Array.from({ length: 300 }, () => a.spawn().pid);
    for (const change of ["join", "join", "leave", "leave"] as const) {
      for (const worker of workers) {
        a.groups[change]("workers", worker);
        a.groups.pick("workers", strategy);
      }
    }
    for (const { mock } of spies) expect(mock.calls.length / (4 * workers.length)).toBeLessThan(3);
  });

  test("round robin is fair over more groups than it remembers", async () => {
    const { a } = await start();
    const workers = [a.spawn().pid, a.spawn().pid, a.spawn().pid];
    const groups = Array.from({ length: 10_500 }, (_, index) => `tenant:${index}`);
    for (const group of groups) a.groups.join(group, workers);
    const picked = [...groups, ...groups].map((group) => a.groups.pick(group, "roundRobin")?.pid);
    for (const worker of workers)
      expect(picked.filter((pid) => pid === worker).length).toBeGreaterThan(6_500);
  });

  test("round robin follows the member list while a large group changes", async () => {
    const { a, b, c, shells } = await start();
    const workers = [a, b, c].flatMap((node) =>
      Array.from({ length: 40 }, () => ({ node, pid: node.spawn().pid })),
    );
    // Picks before any join, so that the first position is not random.
    b.groups.pick("crowd", "roundRobin");
    for (const node of [a, b, c]) node.groups.join("crowd", node.spawn());
    for (let turn = 0; turn < 1_500; turn += 1) {
      const { node, pid } = workers[(turn * 37) % workers.length] ?? expect.fail();
      if (turn % 7 < 4) node.groups.join("crowd", pid, { meta: turn });
      else node.groups.leave("crowd", [pid, pid, pid, pid]);
      if (turn % 10 === 0) await shells.run(5);
      const members = b.groups.members("crowd");
      expect(b.groups.pick("crowd", "roundRobin")).toEqual(members[(turn + 1) % members.length]);
      expect(b.groups.pick("crowd")?.node).toBe(b.id);
    }
    expect(b.groups.count("crowd")).toBeGreaterThan(50);
  });

  test.each(["a", "b", "c"] as const)("picks skip the many members of suspect node %s", async (name) => {
    const { groups, shells, suspect, [name]: node } = await start();
    node.groups.join(
      "workers",
      Array.from({ length: 200 }, () => node.spawn()),
    );
    await shells.run(100);
    await suspect(name);
    const others = "abc".replace(name, "");
    expect(STRATEGIES.map((strategy) => picked(groups, strategy))).toEqual([others, others, others]);
    expect(picks(groups, "roundRobin").filter((each) => each === others[0])).toHaveLength(30);
  });

  test("a hash key keeps mapping to the same group member while that member's node drains", async () => {
    const { a, drain, groups } = await start();
    const byKey = () =>
      Array.from({ length: 30 }, (_, key) => groups.pick("workers", { hash: `${key}` })?.node);
    const before = byKey();
    await drain(a);
    expect(before).toContain(a.id);
    expect(byKey()).toEqual(before);
  });

  test("a node that joins while a peer is draining does not pick group members on that peer", async () => {
    const { a, drain, shells } = await start();
    a.host(Counter);
    await drain(a);
    expect(picked((await shells.start("late")).groups, "roundRobin")).toBe("bc");
  });
});

test.each<[string, (node: ClusterNode) => unknown]>([
  ["only processes", () => undefined],
  ["all objects of one type", (node) => node.host(Counter)],
  ["a singleton", (node) => node.singleton("job", () => () => undefined)],
])("a node that runs %s drains quickly under steady load without failing a call", async (_label, prepare) => {
  const shells = new Shells("drain under load");
  const [caller, leaving, staying] = await shells.startAll("caller", "leaving", "staying");
  const work = () => new Promise<void>((resolve) => shells.clock.after(100, resolve));
  for (const node of [leaving, staying]) node.groups.join("workers", node.spawn(work, { concurrency: 100 }));
  prepare(leaving);
  await shells.run(500);
  const calls: Promise<unknown>[] = [];
  for (let step = 0; step < 60; step += 1) {
    if (step === 10) void leaving.drain();
    calls.push(caller.call(caller.groups.pick("workers", "roundRobin")?.pid ?? expect.fail(), 1));
    await shells.run(20);
  }
  expect(caller.nodes().map(({ name }) => name)).toEqual(["caller", "staying"]);
  await shells.until(Promise.all(calls));
});

test("a draining node answers a call that was sent before the caller learned of the drain", async () => {
  const shells = new Shells("late call");
  const [caller, leaving] = await shells.startAll("caller", "leaving");
  const { pid } = leaving.spawn(
    () => new Promise((resolve) => shells.clock.after(500, () => resolve("done"))),
  );
  shells.network.clog("caller", "leaving", 100);
  const answer = caller.call(pid, 1);
  void leaving.drain();
  expect(await shells.until(answer)).toBe("done");
});
