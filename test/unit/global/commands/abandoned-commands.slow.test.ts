import { expect, test } from "vitest";
import { MIN_RETRY_MS } from "../../../../src/kernel/time/retry-delay.ts";
import { NameCluster } from "../name-cluster.ts";

test.each([
  ["local", "a"],
  ["remote", "c"],
] as const)(
  "a name is not registered for a %s process if the request is cancelled before it is granted",
  (_where, caller) => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const name = cluster.nameAt(b);
    cluster.pause(b);
    const abandoned = cluster[caller].register(name, a.spawn());
    const pid = a.spawn();
    const next = a.register(name, pid);
    abandoned.abandon();
    cluster.resume();
    expect(next.outcome).toBe("registration");
    expect(b.events).toMatchObject([{ registration: { pid } }]);
  },
);

test("cancelling a queued name operation leaves the other operations in order", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  const name = cluster.nameAt(b);
  const pids = [a.spawn(), a.spawn(), a.spawn()];
  cluster.pause(b);
  pids.map((pid) => a.register(name, pid, { takeover: true }))[1]?.abandon();
  cluster.resume();
  expect(b.events.filter(({ kind }) => kind === "registered")).toMatchObject([
    { registration: { pid: pids[0] } },
    { registration: { pid: pids[2] } },
  ]);
});

test("cancelling a register request that has already returned keeps the name registered", () => {
  using cluster = new NameCluster();
  const pid = cluster.a.spawn();
  cluster.b.register("x", pid).abandon();
  expect(cluster.a.holder("x")).toBe(pid);
});

test("a name registration whose reply was lost is undone, even if the first cancellation is lost", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  cluster.loseNext("response");
  const request = b.register("x", a.spawn());
  cluster.loseNext("requestAbandoned");
  request.abandon();
  expect(a.holder("x")).toBeDefined();
  cluster.run(MIN_RETRY_MS);
  expect(a.holder("x")).toBeUndefined();
});

test("a name stays registered if only one of two identical requests is cancelled", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const pid = a.spawn();
  cluster.loses = ({ message }) => message.kind === "response" || message.kind === "requestWithdrawn";
  const [first, second] = [b.register("x", pid), c.register("x", pid)];
  first.abandon();
  cluster.run(2 * MIN_RETRY_MS);
  expect(a.holder("x")).toBe(pid);
  second.abandon();
  expect(a.holder("x")).toBeUndefined();
});

test("cancelling an old registration does not end a later registration of the name", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  const pid = a.spawn();
  cluster.loseNext("response");
  const request = b.register("x", pid);
  a.unregister("x");
  a.register("x", pid);
  request.abandon();
  expect(a.holder("x")).toBe(pid);
});

test("cancelling a name takeover whose reply was lost leaves the name free", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  a.register("x", a.hold("x"));
  cluster.loseNext("response");
  b.register("x", a.spawn(), { takeover: true }).abandon();
  expect(a.holder("x")).toBeUndefined();
});

test("cancelling an unfinished name takeover undoes it", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  const name = cluster.nameAt(b);
  a.hold(name);
  cluster.pause(a);
  b.register(name, b.spawn(), { takeover: true }).abandon();
  expect(b.holder(name)).toBeUndefined();
});

test("a completed name transfer cannot be cancelled", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  a.hold("x");
  const pid = b.spawn();
  cluster.loseNext("response");
  a.transfer("x", pid).abandon();
  expect(cluster.holders("x")).toEqual([pid, pid, pid]);
});

test("a name transfer cancelled before it is granted leaves the holder unchanged", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const name = cluster.nameAt(c);
  const holder = a.hold(name);
  cluster.pause(c);
  a.transfer(name, b.spawn()).abandon();
  cluster.settle();
  expect(b.holder(name)).toBe(holder);
});

test("a name request that arrives after its cancellation is not executed", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  cluster.loseNext("request");
  b.register("x", a.spawn()).abandon();
  for (const { message } of cluster.sent.filter((frame) => frame.message.kind === "request"))
    a.receive(b.id, message);
  cluster.settle();
  expect(a.holder("x")).toBeUndefined();
});

test.each([
  ["was cancelled", "abandoned"],
  ["failed", "failed"],
])(
  "a name registered by a request that %s during a partition is released once the partition heals",
  (_label, how) => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    cluster.loseNext("response");
    const request = b.register("x", a.spawn());
    cluster.pause(b);
    if (how === "abandoned") request.abandon();
    cluster.isolate(b);
    expect(request.outcome).toBe(how === "abandoned" ? "pending" : "NODE_DOWN");
    expect(a.holder("x")).toBeDefined();
    cluster.settle();
    expect(a.holder("x")).toBeUndefined();
  },
);

test("running name operations are cancelled when the requesting node goes down", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const name = cluster.nameAt(c);
  cluster.pause(c);
  b.register(name, a.spawn());
  cluster.kill(b);
  expect(a.budgets.served.used).toBe(0);
  cluster.resume();
  expect(a.holder(name)).toBeUndefined();
});

test("when a node goes down, only the name requests sent to that node fail", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  cluster.pause(b);
  const requests = [b.register("x", a.spawn()), b.register("y", c.spawn())];
  cluster.kill(c);
  cluster.resume();
  expect(requests.map(({ outcome }) => outcome)).toEqual(["registration", "NODE_DOWN"]);
});

test("a name operation that is cancelled while waiting for replication is undone", () => {
  using cluster = new NameCluster();
  const { a, b } = cluster;
  cluster.loses = ({ message }) => message.kind === "operations";
  const request = b.register(cluster.nameAt(a), a.spawn());
  request.abandon();
  cluster.settle();
  expect([request.outcome, a.table.count()]).toEqual(["pending", 0]);
});
