import { describe, expect, test } from "vitest";
import type { ResolverOutcome } from "../../../../src/global/clash/clash-coordinator.ts";
import type { Pid } from "../../../../src/kernel/ids.ts";
import { MIN_RETRY_MS } from "../../../../src/kernel/time/retry-delay.ts";
import { metaOf } from "../entries.ts";
import { NameCluster } from "../name-cluster.ts";
import { ARBITER_TIMEOUT_MS, type NameNode, RESOLVER_MS } from "../name-node.ts";

/** The total backoff after three unanswered promise requests. */
const PROMISE_TIMEOUT_MS = (1 + 2 + 4) * MIN_RETRY_MS;

/** Isolates all nodes, and registers "x" on the given ones, oldest first. */
function contenders<T extends NameNode[]>(cluster: NameCluster, ...nodes: T) {
  for (const node of cluster.nodes) cluster.isolate(node);
  return nodes.map((node, index) => {
    cluster.run(1);
    return node.hold("x", { meta: index, resolver: 1 });
  }) as { [K in keyof T]: Pid };
}

function keep(winner: Pid, losers: "exit" | "notify" = "exit", meta?: unknown): ResolverOutcome {
  return { kind: "keep", winner, losers, meta: meta === undefined ? undefined : metaOf(meta) };
}

function clashEvents(node: NameNode) {
  return node.events.filter(({ kind }) => kind === "clash");
}

describe("name clash verdicts", () => {
  test("a name clash's resolver runs once, on the node of the oldest registration", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const [older, younger] = contenders(cluster, b, a);
    cluster.heal();
    cluster.run(RESOLVER_MS - 1);
    expect([a.clashes, c.clashes]).toEqual([[], []]);
    expect(b.clashes).toMatchObject([
      {
        details: {
          name: "x",
          scope: "default",
          contenders: [
            { pid: older, meta: 0 },
            { pid: younger, meta: 1 },
          ],
        },
      },
    ]);
    expect(cluster.holders("x")).toEqual([older, older, older]);
  });

  test.each([
    ["older", 0],
    ["newer", 1],
  ] as const)(
    "when the %s registration wins a name clash, the loser exits and each watcher is notified once",
    (_age, index) => {
      using cluster = new NameCluster();
      const { a, b } = cluster;
      const pids = contenders(cluster, b, a);
      const [winner, loser] = index === 0 ? pids : [pids[1], pids[0]];
      cluster.heal();
      b.resolve(keep(winner));
      expect([...a.exits, ...b.exits]).toEqual([
        { pid: loser, reason: { kind: "nameClash", name: "x", winner } },
      ]);
      expect([...a.notices, ...b.notices]).toEqual([]);
      for (const node of cluster.nodes) {
        expect(node.table.whereis("x")).toMatchObject({ pid: winner, meta: index });
        expect(clashEvents(node)).toMatchObject([
          {
            name: "x",
            contenders: pids.map((pid, meta) => ({ pid, meta })),
            verdict: { keep: winner, losers: "exit" },
          },
        ]);
      }
      expect(b.scope.names.counts).toMatchObject({
        clashes: 1,
        resolverRuns: 1,
        resolverFailures: 0,
        pins: 1,
      });
    },
  );

  test("a clash resolver can replace the metadata and notify the loser without ending it", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const [loser, winner] = contenders(cluster, a, b);
    cluster.heal();
    a.resolve(keep(winner, "notify", "merged"));
    expect(c.table.whereis("x")).toMatchObject({ pid: winner, meta: "merged" });
    expect(a.notices).toEqual([{ kind: "nameClash", name: "x", scope: "default", pid: loser, winner }]);
    expect([a.exits, [...a.resolvers], [...b.resolvers]]).toEqual([[], [], [1]]);
    expect(clashEvents(c)).toMatchObject([{ verdict: { keep: winner, losers: "notify" } }]);
  });

  test.each([
    ["and notifies", true],
    ["without notifying", false],
  ])(
    "a clash resolver that picks no winner frees the name (%s the competing processes)",
    (_label, notify) => {
      using cluster = new NameCluster();
      const { a, b, c } = cluster;
      const pids = contenders(cluster, a, b);
      cluster.heal();
      a.resolve({ kind: "none", notify });
      expect(cluster.holders("x")).toEqual([undefined, undefined, undefined]);
      const notices = pids.map((pid) => ({ kind: "nameClash", name: "x", scope: "default", pid }));
      expect([...a.notices, ...b.notices]).toEqual(notify ? notices : []);
      expect([...a.exits, ...b.exits, ...a.resolvers, ...b.resolvers]).toEqual([]);
      expect(clashEvents(c)).toMatchObject([{ verdict: { keep: "none" } }]);
      expect(c.events.at(-1)).toMatchObject({ kind: "unregistered", reason: { kind: "nameClash" } });
    },
  );

  test("watchers see every name clash that ends without a winner", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    for (let round = 0; round < 2; round += 1) {
      contenders(cluster, a, b);
      cluster.heal();
      a.resolve({ kind: "none", notify: false });
    }
    expect([a, b, c].map((node) => clashEvents(node).length)).toEqual([2, 2, 2]);
  });

  test.each(["fails", "picks an unknown process", "hangs"])(
    "the oldest registration wins a name clash if the resolver gives no valid answer: it %s",
    (how) => {
      using cluster = new NameCluster();
      const { a, b, c } = cluster;
      const [older, younger] = contenders(cluster, b, a);
      cluster.heal();
      if (how === "hangs") cluster.run(RESOLVER_MS);
      b.resolve(
        how === "fails"
          ? { kind: "failed" }
          : keep(how === "hangs" ? younger : c.spawn(), "notify", "ignored"),
      );
      expect(c.table.whereis("x")).toMatchObject({ pid: older, meta: 0 });
      expect(a.exits).toMatchObject([{ pid: younger }]);
      expect(b.scope.names.counts).toMatchObject({
        resolverFailures: 1,
        resolverTimeouts: how === "hangs" ? 1 : 0,
      });
    },
  );

  test("a reconnecting node learns the result of a name clash exactly once", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const [winner] = contenders(cluster, a, b);
    cluster.heal([a, b]);
    a.resolve(keep(winner));
    cluster.heal();
    cluster.isolate(c);
    cluster.heal();
    expect(clashEvents(c)).toMatchObject([{ verdict: { keep: winner } }]);
  });
});

describe("races", () => {
  test.each([
    ["older", 0],
    ["newer", 1],
  ] as const)(
    "a name clash's loser survives if the chosen winner, the %s holder, has already exited",
    (_age, index) => {
      using cluster = new NameCluster();
      const { a, b } = cluster;
      const pids = contenders(cluster, a, b);
      cluster.heal();
      (index === 0 ? a : b).exit(pids[index]);
      a.resolve(keep(pids[index]));
      expect([...a.exits, ...b.exits]).toEqual([]);
      expect(cluster.c.holder("x")).toBe(pids[1 - index]);
    },
  );

  test("a resolver's decision to free a name is discarded if one competitor has exited", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const [older, younger] = contenders(cluster, a, b);
    cluster.heal();
    a.exit(older);
    a.resolve({ kind: "none", notify: true });
    expect([a.holder("x"), b.notices]).toEqual([younger, []]);
  });

  test("a name clash is resolved again if its winner exits before the commit", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const [first, second, third] = contenders(cluster, a, b, c);
    cluster.pause(b, a);
    cluster.heal();
    cluster.resume();
    expect(a.clashes[0]?.details.contenders).toHaveLength(3);
    cluster.pause(a, b);
    a.resolve(keep(second));
    b.exit(second);
    cluster.resume();
    expect(a.clashes).toMatchObject([{ details: { contenders: [{ pid: first }, { pid: third }] } }]);
    expect([...a.exits, ...c.exits]).toEqual([]);
  });

  test("a process that joins a name clash late competes with the winner in a second round", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const [first, , third] = contenders(cluster, a, b, c);
    cluster.heal([a, b]);
    cluster.heal();
    expect(a.clashes).toHaveLength(1);
    a.resolve(keep(first));
    expect(a.clashes).toMatchObject([{ details: { contenders: [{ pid: first }, { pid: third }] } }]);
    expect(c.exits).toEqual([]);
  });

  test("only one node at a time resolves a name clash", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const [oldest, , winner] = contenders(cluster, a, b, c);
    cluster.heal([b, c]);
    cluster.heal();
    cluster.run(2 * PROMISE_TIMEOUT_MS);
    expect([a.clashes.length, b.clashes.length]).toEqual([0, 1]);
    b.resolve(keep(winner));
    cluster.run(MIN_RETRY_MS);
    expect(a.clashes).toMatchObject([{ details: { contenders: [{ pid: oldest }, { pid: winner }] } }]);
  });

  test("another node takes over resolving a name clash when the coordinator dies", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const [, second, third] = contenders(cluster, a, b, c);
    cluster.pause(b, c);
    cluster.heal([a, b]);
    cluster.heal();
    cluster.kill(a);
    cluster.resume();
    cluster.run(MIN_RETRY_MS);
    expect(b.clashes).toMatchObject([{ details: { contenders: [{ pid: second }, { pid: third }] } }]);
  });

  test("a node refuses a name clash's result from a coordinator that it considers down", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const [, younger] = contenders(cluster, a, b);
    cluster.heal();
    cluster.isolate(a);
    cluster.heal();
    a.resolve(keep(younger));
    expect(a.exits).toEqual([]);
    cluster.run(MIN_RETRY_MS);
    expect(a.clashes).toHaveLength(1);
  });

  test("a register call that causes a name clash returns only after the clash is resolved", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const [, younger] = contenders(cluster, a, b);
    cluster.heal();
    const request = b.register("x", younger, { meta: 1 });
    expect(request.outcome).toBe("pending");
    a.resolve(keep(younger));
    expect(request.answer).toMatchObject({ registration: { pid: younger } });
  });

  test.each(["meets the winner", "times out"])(
    "a node that requests a name whose clash winner it cannot reach waits until it %s",
    (how) => {
      using cluster = new NameCluster();
      const { a, b, c } = cluster;
      const [winner] = contenders(cluster, a, b);
      cluster.heal([b, c]);
      cluster.heal([a, b]);
      a.resolve(keep(winner));
      const request = c.register("x", c.spawn());
      cluster.run(ARBITER_TIMEOUT_MS - 1);
      expect(request.outcome).toBe("pending");
      if (how === "times out") cluster.isolate(a);
      else cluster.heal();
      cluster.run(1);
      expect(request.outcome).toBe(how === "times out" ? "registration" : "NAME_TAKEN");
    },
  );
});

test.each([
  ["lock request", "promise"],
  ["lock reply", "promised"],
  ["commit message", "pin"],
  ["commit acknowledgement", "pinned"],
] as const)("a name clash is resolved after one retry if a %s is lost", (_message, kind) => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  const [loser, winner] = contenders(cluster, a, b);
  cluster.loseNext(kind);
  cluster.heal();
  cluster.run(MIN_RETRY_MS);
  a.resolve(keep(winner));
  cluster.run(MIN_RETRY_MS);
  expect([a.exits, a.clashes]).toMatchObject([[{ pid: loser }], []]);
  expect(a.scope.names.counts).toMatchObject({ resolverRuns: 1, pins: 1 });
});

test("a lost unlock message does not stop another node from resolving a name clash", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const [oldest, second, third] = contenders(cluster, a, b, c);
  cluster.heal([b, c]);
  cluster.loses = ({ message }) => message.kind === "unpromise";
  b.exit(second);
  b.resolve(keep(second));
  cluster.loses = () => false;
  cluster.heal();
  cluster.run(MIN_RETRY_MS);
  expect(a.clashes).toMatchObject([{ details: { contenders: [{ pid: oldest }, { pid: third }] } }]);
});

describe("two-phase commit", () => {
  test("a name clash's coordinator releases all its locks when one participant does not reply", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    contenders(cluster, a, b, c);
    cluster.loses = ({ from, message }) => from === c && message.kind === "promised";
    cluster.heal();
    cluster.sent.length = 0;
    cluster.run(PROMISE_TIMEOUT_MS - 1);
    expect(cluster.count("unpromise")).toBe(0);
    cluster.run(1);
    expect(cluster.count("unpromise")).toBe(2);
  });

  test("a name clash's loser stays locked until its node learns the decision", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const [winner] = contenders(cluster, a, b);
    cluster.heal();
    const check = {
      kind: "promiseCheck",
      scope: "default",
      clash: a.clashes[0]?.clash ?? "",
      name: "x",
    } as const;
    cluster.pause(a, b);
    a.resolve(keep(winner));
    a.receive(b.id, check);
    expect(cluster.count("unpromise")).toBe(0);
    cluster.resume();
    a.receive(b.id, check);
    expect(cluster.count("unpromise")).toBe(1);
  });

  test("a stale unlock message does not disturb the resolution of a name clash", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const [loser, winner] = contenders(cluster, a, b);
    cluster.heal();
    b.receive(a.id, { kind: "unpromise", scope: "default", clash: "earlier", name: "x" });
    a.resolve(keep(winner));
    expect(a.exits).toMatchObject([{ pid: loser }]);
  });

  test("a name clash's coordinator loses its locks when it rejoins the cluster", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const [, younger] = contenders(cluster, a, b);
    cluster.heal();
    a.act((nowMs) => a.scope.peerDown(b.id, { kind: "nodeDown", node: b.id, cause: "silent" }, nowMs));
    b.step((nowMs) => b.scope.peerRejoined(a.id, nowMs));
    cluster.heal();
    a.resolve(keep(younger));
    expect(a.exits).toEqual([]);
  });

  test("a duplicate commit of a name clash's result is acknowledged but written only once", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const [, winner] = contenders(cluster, a, b);
    cluster.heal();
    cluster.loses = ({ from }) => from === b;
    a.resolve(keep(winner));
    cluster.run(MIN_RETRY_MS);
    const replies = cluster.sent.flatMap(({ message }) => (message.kind === "pinned" ? [message.done] : []));
    expect([replies, b.scope.position]).toEqual([[true, true], 2]);
  });
});
