import { expect, test } from "vitest";
import { MIN_RETRY_MS } from "../../../../src/kernel/time/retry-delay.ts";
import { NameCluster } from "../name-cluster.ts";
import type { NameNode } from "../name-node.ts";

function membershipOf(node: NameNode) {
  return node.scope.names.membership;
}

function leave(node: NameNode): void {
  node.act((nowMs) => node.scope.leave(nowMs));
}

test.each(["joinAsk", "joinAck", "active"] as const)(
  "a node finishes joining even if a protocol message (%s) is lost",
  (kind) => {
    using cluster = new NameCluster();
    const isComplete = () =>
      cluster.nodes.every((node) =>
        cluster.nodes.every(({ id }) => id === node.id || membershipOf(node).isActive(id)),
      );
    cluster.isolate(cluster.c);
    cluster.loses = ({ message }) => message.kind === kind;
    cluster.heal();
    cluster.loses = () => false;
    expect(isComplete()).toBe(false);
    cluster.run(MIN_RETRY_MS);
    expect(isComplete()).toBe(true);
  },
);

test.each(["leaving", "leaveAck", "leaveSync", "leaveSynced"] as const)(
  "a node finishes leaving even if a protocol message (%s) is lost",
  (kind) => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    cluster.loseNext(kind);
    leave(a);
    expect(membershipOf(a).left).toBe(false);
    expect(membershipOf(a).waitingFor()).toContain(b.id);
    cluster.run(MIN_RETRY_MS);
    expect([membershipOf(a).left, membershipOf(a).waitingFor()]).toEqual([true, []]);
    cluster.kill(a);
  },
);

test("a joining node waits for a peer's replicated state until that peer is suspected of failure", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  cluster.isolate(c);
  a.hold("x");
  cluster.loses = ({ to, message }) => to === c && message.kind === "snapshot";
  cluster.heal();
  expect([membershipOf(c).waitingFor(), membershipOf(b).isActive(c.id)]).toEqual([[a.id], false]);
  c.suspects.add(a.id);
  c.act((nowMs) => c.scope.suspicionChanged(nowMs));
  expect(membershipOf(b).isActive(c.id)).toBe(true);
});

test("a node that is still joining cannot approve a name registration by itself", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  cluster.isolate(c);
  cluster.loses = ({ from, message }) => from === c && message.kind === "active";
  cluster.heal();
  const names = Array.from({ length: 50 }, (_, index) => `name${index}`);
  const name =
    names.find((each) => `${membershipOf(a).arbitersOf(each, new Set())}` === `${[c.id, b.id]}`) ?? "";
  cluster.pause(b);
  const request = a.register(name, a.spawn());
  expect([request.outcome, cluster.count("claim")]).toEqual(["pending", 2]);
  cluster.resume();
  expect(request.outcome).toBe("registration");
});

test("a leaving node cannot grant a name alone, even to a peer that has just reconnected", () => {
  using cluster = new NameCluster();
  const { a, c } = cluster;
  const name = cluster.nameAt(a);
  cluster.isolate(c);
  leave(a);
  cluster.heal();
  for (const node of [a, c]) expect(membershipOf(node).arbitersOf(name, new Set())).toHaveLength(2);
  cluster.kill(a);
});

test("a node does not finish leaving while a name request that it arbitrates is pending", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  cluster.loseNext("granted");
  b.register(cluster.nameAt(a), b.spawn());
  leave(a);
  expect(membershipOf(a).left).toBe(false);
  cluster.run(MIN_RETRY_MS);
  expect(membershipOf(a).left).toBe(true);
  cluster.kill(a);
});

test.each(["the unmet node", "the peer"])(
  "a joining node stops waiting for an unmet node that a peer listed once %s goes down",
  (which) => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    cluster.isolate(c);
    c.gone.clear();
    cluster.heal([a, c]);
    cluster.run(MIN_RETRY_MS);
    expect(membershipOf(c).joined).toBe(false);
    if (which === "the peer") cluster.isolate(c, [a]);
    else cluster.isolate(a, [b]);
    cluster.run(MIN_RETRY_MS);
    expect(membershipOf(c).joined).toBe(true);
  },
);

test("a leaving node does not wait for a peer that is suspected of failure", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  expect(membershipOf(a).left).toBe(false);
  cluster.pause(b);
  a.suspects.add(b.id);
  for (let call = 0; call < 2; call += 1) leave(a);
  expect([membershipOf(a).left, cluster.count("leaving")]).toEqual([true, 2]);
  cluster.kill(a);
});

test("a new node gets all names from a multi-part snapshot", () => {
  using cluster = new NameCluster();
  const { a, c } = cluster;
  cluster.isolate(c);
  cluster.isolate(a);
  const pid = a.spawn();
  for (let index = 0; index < 30; index += 1) a.register(`name${index}`, pid, { meta: "m".repeat(4_000) });
  c.scope.names.watched = false;
  cluster.heal([a, c]);
  expect(cluster.count("snapshot")).toBeGreaterThan(1);
  expect([c.table.count(), c.events]).toEqual([30, []]);
  a.exit(pid);
});
