import { expect, test } from "vitest";
import { MIN_RETRY_MS } from "../../../../src/kernel/time/retry-delay.ts";
import { NameCluster } from "../name-cluster.ts";

/** Node a holds a name, but the name's arbiter, c, has not received the registration yet. */
function heldUnknownToArbiter(cluster: NameCluster) {
  const { a, c } = cluster;
  const name = cluster.nameAt(c);
  cluster.isolate(a, [c]);
  const holder = a.hold(name);
  cluster.pause(a, c);
  cluster.heal();
  return { name, holder };
}

test("a name takeover replaces even a holder that the arbiter does not know yet", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  const { name, holder } = heldUnknownToArbiter(cluster);
  const pid = b.hold(name, { takeover: true });
  cluster.resume();
  expect(a.notices).toMatchObject([{ kind: "nameTakenOver", pid: holder, by: pid }]);
  expect(cluster.count("promise")).toBe(0);
});

test("late replication of a released name registration does not hide the new holder", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const { name } = heldUnknownToArbiter(cluster);
  a.unregister(name);
  const pid = b.hold(name);
  cluster.resume();
  expect(c.events).toMatchObject([{ kind: "registered", registration: { pid } }]);
});

test("a pending name registration succeeds once the previous holder unregisters", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  const { name } = heldUnknownToArbiter(cluster);
  const request = b.register(name, b.spawn());
  a.unregister(name);
  cluster.run(MIN_RETRY_MS);
  expect(request.outcome).toBe("registration");
});

test("a name's arbiter does not wait for updates from a node that it has declared down", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const name = cluster.nameAt(c);
  a.hold(name);
  cluster.isolate(a, [c]);
  b.register(name, b.spawn());
  expect(cluster.count("queued")).toBe(0);
  expect(b.table.visible(name)).toHaveLength(2);
});

test("a name never appears free during a takeover, even if updates arrive out of order", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const name = cluster.nameAt(b);
  a.hold(name);
  cluster.pause(b, c);
  const pid = b.hold(name, { takeover: true, meta: "new" });
  expect(c.table.whereis(name)).toMatchObject({ pid, meta: "new" });
  cluster.resume();
  expect(c.events.map(({ kind }) => kind)).toEqual(["registered", "unregistered", "registered"]);
});

test.each([
  ["the first snapshot from the holder's node", true],
  ["a later snapshot from the holder's node", false],
])("an arbiter drops a name's reservation once %s shows the name as registered", (_label, isFirst) => {
  using cluster = new NameCluster();
  const { a, c } = cluster;
  if (!isFirst) a.hold("earlier");
  cluster.loses = ({ to, message }) => to === c && message.kind === "operations";
  a.hold(cluster.nameAt(c));
  expect(c.scope.names.sizes.dockets).toBe(1);
  const wrongDigest = 1;
  c.act((nowMs) => c.scope.log.beat(a.id, c.scope.log.positionOf(a.id), wrongDigest, nowMs));
  expect(c.scope.names.sizes.dockets).toBe(0);
});

test.each([
  ["with a winner", "keep"],
  ["without a winner", "none"],
] as const)(
  "a holder that lost its name in a takeover does not regain it after a clash %s",
  (_label, kind) => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const name = cluster.nameAt(b);
    cluster.isolate(a);
    const winner = a.hold(name);
    cluster.run(1);
    c.hold(name);
    cluster.pause(b, c);
    b.register(name, b.spawn(), { takeover: true });
    cluster.heal([a, b]);
    cluster.heal();
    a.resolve(kind === "keep" ? { kind, winner, meta: undefined, losers: "exit" } : { kind, notify: false });
    cluster.kill(b);
    const holder = kind === "keep" ? winner : undefined;
    expect([cluster.holders(name), a.clashes]).toEqual([[holder, holder], []]);
  },
);

test("a queued name request is granted when the node that blocks it goes down", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const { name } = heldUnknownToArbiter(cluster);
  b.register(name, b.spawn());
  cluster.run(3 * MIN_RETRY_MS);
  cluster.pause(c, b);
  cluster.kill(a);
  expect([b.holder(name), c.register(name, c.spawn()).outcome]).toEqual([undefined, "pending"]);
  cluster.resume();
  expect(cluster.holders(name)).toEqual([...b.alive, ...b.alive]);
});

test("a name transfer fails if the name is released before the new holder registers it", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const name = cluster.nameAt(c);
  const holder = a.hold(name);
  cluster.pause(b);
  const request = a.transfer(name, b.spawn());
  a.exit(holder);
  cluster.resume();
  expect([request.outcome, b.holder(name)]).toEqual(["NO_SUCH_NAME", undefined]);
});

test("a metadata update fails if the name is concurrently updated and then released", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  a.hold("x");
  cluster.loses = ({ to, message }) => to === b && message.kind === "operations";
  a.update("x", 1);
  const request = b.update("x", 2);
  a.unregister("x");
  cluster.settle();
  expect(request.outcome).toBe("NO_SUCH_NAME");
});

test("the resolver of a name clash is not called with a process that has already exited", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  cluster.isolate(a);
  a.hold("x");
  cluster.run(1);
  const younger = b.hold("x");
  cluster.loses = ({ message }) => message.kind === "promise" || message.kind === "operations";
  cluster.heal();
  b.exit(younger);
  cluster.loses = ({ message }) => message.kind === "operations";
  cluster.run(3 * MIN_RETRY_MS);
  expect([a.table.visible("x").length, a.clashes]).toEqual([2, []]);
});

test("a name stays reserved while its requester confirms that it still wants it", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const name = cluster.nameAt(c);
  cluster.loses = ({ to, message }) => to === a && message.kind === "granted";
  const requests = [a, b].map((node) => node.register(name, node.spawn()));
  cluster.loses = ({ from, message }) => from === a && message.kind === "claim";
  cluster.run(3 * MIN_RETRY_MS);
  expect(cluster.count("confirmed")).toBeGreaterThan(0);
  cluster.settle();
  expect(requests.map(({ outcome }) => outcome)).toEqual(["registration", "NAME_TAKEN"]);
});
