import { describe, expect, test } from "vitest";
import { NameCluster } from "../name-cluster.ts";
import { ARBITER_TIMEOUT_MS } from "../name-node.ts";

describe.each([
  ["the holder's node", "a"],
  ["another node", "b"],
] as const)("name operations called on %s", (_where, caller) => {
  test("registering a name returns the same registration that lookups on all nodes return", () => {
    using cluster = new NameCluster();
    const pid = cluster.a.spawn();
    const { answer } = cluster[caller].register("x", pid, { meta: { port: 1 } });
    const registration = {
      name: "x",
      pid,
      meta: { port: 1 },
      node: cluster.a.id,
      revision: `${cluster.a.id}:1`,
    };
    expect(answer).toEqual({ kind: "registration", registration });
    for (const node of cluster.nodes) expect(node.events).toEqual([{ kind: "registered", registration }]);
  });

  test("registering a name again for the same process replaces its metadata", () => {
    using cluster = new NameCluster();
    const { a, c } = cluster;
    const pid = a.hold("x", { meta: 1 });
    expect(cluster[caller].register("x", pid, { meta: 1 }).outcome).toBe("registration");
    expect(a.scope.position).toBe(1);
    expect(cluster[caller].register("x", pid, { meta: 2 }).answer).toMatchObject({
      registration: { meta: 2 },
    });
    expect(c.events.map(({ kind }) => kind)).toEqual(["registered", "updated"]);
  });

  test("register reports the current holder when the name is taken", () => {
    using cluster = new NameCluster();
    const holder = cluster.a.hold("x");
    const node = cluster[caller];
    expect(node.register("x", node.spawn()).answer).toMatchObject({ error: { takenName: "x", holder } });
    expect(cluster.holders("x")).toEqual([holder, holder, holder]);
  });

  test("a dead process cannot register a name", () => {
    using cluster = new NameCluster();
    const holder = cluster.a.hold("held");
    const dead = cluster.a.spawn();
    cluster.a.exit(dead);
    const node = cluster[caller];
    for (const { answer } of [
      node.register("x", dead),
      node.register("held", dead),
      node.transfer("held", dead),
    ])
      expect(answer).toMatchObject({ error: { code: "NO_SUCH_PROCESS", pid: dead } });
    expect(node.holder("held")).toBe(holder);
  });

  test("a process on a down node cannot register a name", () => {
    using cluster = new NameCluster();
    const { a, c } = cluster;
    a.hold("held");
    cluster.kill(c);
    for (const { answer } of [
      cluster[caller].register("x", c.spawn()),
      cluster[caller].transfer("held", c.spawn()),
    ])
      expect(answer).toMatchObject({ error: { code: "NODE_DOWN", node: c.id } });
  });

  test("a metadata update succeeds only if it is based on the current revision", () => {
    using cluster = new NameCluster();
    const node = cluster[caller];
    const pid = cluster.a.hold("x", { meta: 1 });
    const stale = node.table.whereis("x")?.revision;
    expect(node.update("x", 2).answer).toMatchObject({
      kind: "registration",
      registration: { pid, meta: 2 },
    });
    expect(node.update("x", 3, stale).answer).toMatchObject({ kind: "conflict", registration: { meta: 2 } });
    expect(node.update("free", 1).outcome).toBe("NO_SUCH_NAME");
  });

  test("unregister returns false if the name is free or held by a different process than the given one", () => {
    using cluster = new NameCluster();
    const node = cluster[caller];
    const pid = cluster.a.hold("x");
    expect(node.unregister("x", cluster.a.spawn()).outcome).toBe(false);
    expect(node.unregister("x", pid).outcome).toBe(true);
    expect(node.unregister("x").outcome).toBe(false);
    expect(cluster.c.events.at(-1)).toMatchObject({ kind: "unregistered", reason: { kind: "released" } });
  });

  test.each([
    ["within its node", "a"],
    ["to a second node", "b"],
    ["to a third node", "c"],
  ] as const)("transferring a name %s keeps the metadata and notifies the former holder", (_where, to) => {
    using cluster = new NameCluster();
    const former = cluster.a.hold("x", { meta: "kept" });
    const pid = cluster[to].spawn();
    expect(cluster[caller].transfer("x", pid).answer).toMatchObject({
      registration: { pid, meta: "kept" },
    });
    expect(cluster.a.notices).toEqual([
      { kind: "nameTakenOver", name: "x", scope: "default", pid: former, by: pid },
    ]);
    for (const node of cluster.nodes)
      expect(node.events[1]).toMatchObject({ reason: { kind: "takenOver", by: pid } });
  });

  test("transferring a name to its holder changes nothing, and transferring a free name fails", () => {
    using cluster = new NameCluster();
    const pid = cluster.a.hold("x");
    expect(cluster[caller].transfer("x", pid).answer).toMatchObject({ registration: { pid } });
    expect([cluster.a.scope.position, cluster.a.notices]).toEqual([1, []]);
    expect(cluster[caller].transfer("free", pid).outcome).toBe("NO_SUCH_NAME");
  });

  test("a name takeover sets new metadata and notifies the former holder", () => {
    using cluster = new NameCluster();
    const former = cluster.a.hold("x", { meta: "old" });
    const pid = cluster[caller].hold("x", { takeover: true, meta: "new" });
    expect(cluster.c.table.whereis("x")).toMatchObject({ pid, meta: "new" });
    expect(cluster.a.notices).toEqual([
      { kind: "nameTakenOver", name: "x", scope: "default", pid: former, by: pid },
    ]);
    expect(cluster.a.exits).toEqual([]);
  });
});

describe("concurrent name commands", () => {
  test.each(["a", "b", "c"] as const)(
    "exactly one of three concurrent registrations of a name succeeds (node %s is the arbiter)",
    (arbiter) => {
      using cluster = new NameCluster();
      const name = cluster.nameAt(cluster[arbiter]);
      for (const node of cluster.nodes) cluster.pause(node);
      const requests = cluster.nodes.map((node) => node.register(name, node.spawn()));
      cluster.resume();
      expect(requests.map(({ outcome }) => outcome).sort()).toEqual([
        "NAME_TAKEN",
        "NAME_TAKEN",
        "registration",
      ]);
      expect(cluster.count("promise")).toBe(0);
    },
  );

  test("operations on one name run in order", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const name = cluster.nameAt(b);
    const last = a.spawn();
    cluster.pause(b);
    const requests = [
      a.register(name, a.spawn()),
      a.register(name, a.spawn()),
      a.register(name, last, { takeover: true }),
    ];
    expect(requests.map(({ id }) => a.scope.names.hasPendingBefore(id))).toEqual([false, true, true]);
    cluster.resume();
    expect(requests.map(({ outcome }) => outcome)).toEqual(["registration", "NAME_TAKEN", "registration"]);
    expect([a.holder(name), a.scope.names.hasPendingBefore(4)]).toEqual([last, false]);
  });

  test("a name stays free if the process exits while registering it", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const name = cluster.nameAt(b);
    const pid = a.spawn();
    cluster.pause(b);
    const request = a.register(name, pid);
    a.exit(pid);
    cluster.resume();
    expect(request.outcome).toBe("NO_SUCH_PROCESS");
    c.hold(name);
  });

  test("a name is not transferred if its holder exits during the transfer", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const name = cluster.nameAt(b);
    const pid = a.hold(name);
    cluster.pause(b);
    const request = a.transfer(name, a.spawn());
    a.exit(pid);
    cluster.resume();
    expect([request.outcome, a.holder(name)]).toEqual(["NO_SUCH_NAME", undefined]);
  });

  test("a metadata update fails if the name is changed or released concurrently", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    for (const name of ["written", "released"]) a.hold(name, { meta: 0 });
    cluster.pause(b);
    const [written, released] = [b.update("written", 1), b.update("released", 1)];
    a.update("written", 2);
    a.unregister("released");
    cluster.resume();
    expect(written.answer).toMatchObject({ kind: "conflict", registration: { meta: 2 } });
    expect(released.outcome).toBe("NO_SUCH_NAME");
  });

  test("unregister and transfer act on a name's new holder if the holder changes meanwhile", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const names = ["any", "exact", "moved", "local"].map((prefix) => cluster.nameAt(c, prefix));
    const [any = "", exact = "", moved = "", local = ""] = names;
    const [, formerExact, , formerLocal] = names.map((name) => a.hold(name));
    const target = b.spawn();
    cluster.pause(b);
    const requests = [
      b.unregister(any),
      b.unregister(exact, formerExact),
      b.transfer(moved, target),
      b.unregister(local, formerLocal),
    ];
    const [, keptExact] = [any, exact, moved].map((name) => c.hold(name, { takeover: true }));
    const keptLocal = a.hold(local, { takeover: true });
    cluster.resume();
    expect(requests.map(({ outcome }) => outcome)).toEqual([true, false, "registration", false]);
    expect(names.map((name) => b.holder(name))).toEqual([undefined, keptExact, target, keptLocal]);
  });

  test("a name transfer fails if another process takes the name over first", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const name = cluster.nameAt(c);
    a.hold(name);
    cluster.pause(a, b);
    const request = a.transfer(name, b.spawn());
    const holder = c.hold(name, { takeover: true });
    cluster.resume();
    expect(request.answer).toMatchObject({ error: { code: "NAME_TAKEN", holder } });
    const message = `The name "${name}" is held by ${holder}. That process took it first. To move it anyway, call transfer() again.`;
    expect(request.answer).toMatchObject({ error: { message } });
  });

  test("unregister returns false if the name holder's node goes down first", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    a.hold("x");
    cluster.pause(b);
    const requests = [b.unregister("x"), b.update("x", 1)];
    cluster.kill(a);
    expect(requests.map(({ outcome }) => outcome)).toEqual([false, "NODE_DOWN"]);
  });
});

describe("callers read their own writes", () => {
  test("a name operation returns only after its result is visible on the caller's node", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    for (const name of ["released", "updated", "conflicting", "moved"]) a.hold(name);
    cluster.loses = ({ to, message }) => to === b && message.kind === "operations";
    a.update("conflicting", 1);
    const requests = [
      b.register(cluster.nameAt(a), a.spawn()),
      b.unregister("released"),
      b.update("updated", 1),
      b.update("conflicting", 2),
    ];
    expect(requests.map(({ outcome }) => outcome)).toEqual(["pending", "pending", "pending", "pending"]);
    cluster.settle();
    expect(requests.map(({ outcome }) => outcome)).toEqual([
      "registration",
      true,
      "registration",
      "conflict",
    ]);
  });

  test("register succeeds even if the registration ends before the reply arrives", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const pid = a.spawn();
    cluster.loseNext("response");
    const request = b.register("x", pid, { meta: 7 });
    a.exit(pid);
    cluster.settle();
    expect(request.answer).toEqual({
      kind: "registration",
      registration: { name: "x", pid, meta: 7, node: a.id, revision: `${a.id}:1` },
    });
  });

  test("a node remembers the log offset of its last write to each peer until that peer goes down", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const writes = () => Object.fromEntries(b.scope.names.remoteWrites);
    b.register("x", a.spawn());
    b.register("y", a.spawn());
    expect(writes()).toEqual({ [a.id]: 2 });
    b.register("x", a.holder("x") ?? a.spawn());
    expect(writes()).toEqual({ [a.id]: 2 });
    b.unregister("y");
    b.transfer("x", c.spawn());
    expect(writes()).toEqual({ [a.id]: 3, [c.id]: 1 });
    cluster.kill(a);
    expect(writes()).toEqual({ [c.id]: 1 });
  });

  test.each(["gives up the name", "goes down", "stays silent for a timeout"])(
    "a name takeover waits for the previous holder's node, and succeeds if that node %s",
    (how) => {
      using cluster = new NameCluster();
      const { a, b } = cluster;
      const name = cluster.nameAt(b);
      a.hold(name);
      cluster.pause(a);
      const request = b.register(name, b.spawn(), { takeover: true });
      cluster.run(ARBITER_TIMEOUT_MS - 1);
      expect(request.outcome).toBe("pending");
      if (how === "gives up the name") cluster.resume();
      else if (how === "goes down") cluster.kill(a);
      else cluster.run(1);
      expect(request.outcome).toBe("registration");
    },
  );
});

test("a former holder is notified of a takeover even if the new registration has already ended", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const name = cluster.nameAt(b);
  const former = a.hold(name);
  const pid = b.spawn();
  cluster.loses = ({ to }) => to === a;
  b.register(name, pid, { takeover: true });
  b.exit(pid);
  expect([a.holder(name), c.holder(name)]).toEqual([former, undefined]);
  cluster.settle();
  expect(a.notices).toMatchObject([{ kind: "nameTakenOver", pid: former, by: pid }]);
  expect(cluster.holders(name)).toEqual([undefined, undefined, undefined]);
});

test("name watchers receive the reason why a registration ended", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const pid = a.hold("x");
  a.register("y", pid);
  b.hold("z");
  c.events.length = 0;
  a.exit(pid, { kind: "killed" });
  cluster.kill(b);
  expect(c.events).toMatchObject([
    { registration: { name: "x" }, reason: { kind: "killed" } },
    { registration: { name: "y" }, reason: { kind: "killed" } },
    { registration: { name: "z" }, reason: { kind: "nodeDown", node: b.id } },
  ]);
  expect(c.scope.names.counts.purged).toBe(1);
});

test("a leaving node refuses new names, but can update and transfer its own", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  a.hold("own");
  b.hold("other");
  a.act((nowMs) => a.scope.leave(nowMs));
  expect(a.scope.names.membership.left).toBe(true);
  for (const { answer } of [
    b.register("x", a.spawn()),
    b.transfer("other", a.spawn()),
    b.transfer("own", a.spawn()),
  ])
    expect(answer).toMatchObject({
      error: { code: "NODE_DOWN", message: expect.stringContaining("shutting down") },
    });
  expect([b.update("own", 1).outcome, b.transfer("own", b.spawn()).outcome]).toEqual([
    "registration",
    "registration",
  ]);
  cluster.kill(a);
});
