import { describe, expect, test } from "vitest";
import { CLAIMS_PER_TIMEOUT, MAX_RESEND_BYTES } from "../../../src/global/limits.ts";
import { MIN_RETRY_MS } from "../../../src/kernel/time/retry-delay.ts";
import { NameCluster, TICK_MS } from "./name-cluster.ts";
import { ARBITER_TIMEOUT_MS } from "./name-node.ts";

describe("lost messages", () => {
  test.each(["request", "claim", "granted", "response"] as const)(
    "a name is registered exactly once even if a protocol message (%s) is lost",
    (kind) => {
      using cluster = new NameCluster();
      const { a, b, c } = cluster;
      cluster.loseNext(kind);
      const request = b.register(cluster.nameAt(c), a.spawn());
      cluster.run(MIN_RETRY_MS - 1);
      expect(request.outcome).toBe("pending");
      cluster.run(1);
      expect([request.outcome, a.scope.position]).toEqual(["registration", 1]);
    },
  );

  test.each(["confirm", "confirmed", "refused"] as const)(
    "a request for a taken name is still refused if a protocol message (%s) is lost",
    (kind) => {
      using cluster = new NameCluster();
      const { a, b, c } = cluster;
      const name = cluster.nameAt(c);
      const holder = a.hold(name);
      cluster.loseNext(kind);
      const request = b.register(name, b.spawn());
      cluster.run(MIN_RETRY_MS);
      expect(request.answer).toMatchObject({ error: { holder } });
    },
  );

  test("a duplicate name request gets the original reply and does not run again", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    a.hold("x");
    cluster.loseNext("response");
    const request = b.unregister("x");
    const next = a.hold("x");
    cluster.run(MIN_RETRY_MS);
    expect([request.outcome, a.holder("x")]).toEqual([true, next]);
  });

  test("a name can be registered even if an earlier request's cancellation is lost", () => {
    using cluster = new NameCluster();
    const { a, b, c } = cluster;
    const name = cluster.nameAt(c);
    cluster.loses = ({ message }) => message.kind === "granted" || message.kind === "claimReleased";
    a.register(name, a.spawn()).abandon();
    cluster.loses = () => false;
    const request = b.register(name, b.spawn());
    expect(request.outcome).toBe("pending");
    cluster.run(MIN_RETRY_MS);
    expect(request.outcome).toBe("registration");
  });

  test("a name reserved for a caller that gave up is freed after a timeout", () => {
    using cluster = new NameCluster();
    const { a, c } = cluster;
    cluster.loses = ({ message }) => message.kind === "granted" || message.kind === "claimReleased";
    a.register(cluster.nameAt(c), a.spawn()).abandon();
    expect(c.scope.names.sizes.dockets).toBe(1);
    cluster.run(ARBITER_TIMEOUT_MS + MIN_RETRY_MS);
    expect(c.scope.names.sizes.dockets).toBe(0);
  });

  test("a backlog of name requests is resent in bounded batches, oldest first", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const [pid, meta] = [a.spawn(), "m".repeat(8_000)];
    cluster.loses = ({ message }) => message.kind === "request";
    for (let index = 0; index < 40; index += 1) b.register(`name${index}`, pid, { meta });
    const resent = () => {
      cluster.sent.length = 0;
      cluster.run(MIN_RETRY_MS, MIN_RETRY_MS);
      return cluster.sent.flatMap(({ message }) => (message.kind === "request" ? [message.request] : []));
    };
    const portions = [resent(), resent(), resent()];
    for (const { length } of portions)
      expect(length).toBeLessThanOrEqual(Math.ceil(MAX_RESEND_BYTES / meta.length));
    expect(new Set(portions.flat()).size).toBe(40);
  });
});

describe("an unresponsive arbiter", () => {
  test("queued operations on a name wait only one timeout in total for its unresponsive arbiter", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const name = cluster.nameAt(b);
    cluster.pause(b);
    const requests = [a.register(name, a.spawn()), a.register(name, a.spawn(), { takeover: true })];
    cluster.run(ARBITER_TIMEOUT_MS - 1);
    expect(requests.map(({ outcome }) => outcome)).toEqual(["pending", "pending"]);
    expect(cluster.count("claim")).toBe(1 + CLAIMS_PER_TIMEOUT);
    cluster.run(1);
    expect(requests.map(({ outcome }) => outcome)).toEqual(["registration", "registration"]);
    expect(a.register(name, a.spawn(), { takeover: true }).outcome).toBe("pending");
  });

  test("another node becomes a name's arbiter as soon as the former one goes down", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    cluster.pause(b);
    const request = a.register(cluster.nameAt(b), a.spawn());
    cluster.kill(b);
    expect(request.outcome).toBe("registration");
  });

  test.each(["suspected", "unreachable"])(
    "registering a name waits only one timeout in total when all arbiters are %s",
    (how) => {
      using cluster = new NameCluster();
      const { a, b, c } = cluster;
      cluster.pause(a);
      if (how === "suspected") a.suspects.add(b.id).add(c.id);
      else a.isBusConnected = false;
      const requests = Array.from({ length: 12 }, (_, index) => a.register(`name${index}`, a.spawn()));
      cluster.run(ARBITER_TIMEOUT_MS);
      expect(new Set(requests.map(({ outcome }) => outcome))).toEqual(new Set(["registration"]));
    },
  );

  test("a name request waits only one timeout for a hung node that holds the name", () => {
    using cluster = new NameCluster();
    const { a, b } = cluster;
    const name = cluster.nameAt(b);
    const holder = b.hold(name);
    cluster.pause(b);
    a.suspects.add(b.id);
    const [refused, takeover] = [
      a.register(name, a.spawn()),
      a.register(name, a.spawn(), { takeover: true }),
    ];
    cluster.run(ARBITER_TIMEOUT_MS - 1);
    expect(refused.outcome).toBe("pending");
    cluster.run(1);
    expect(refused.answer).toMatchObject({ error: { holder } });
    cluster.run(ARBITER_TIMEOUT_MS);
    expect(takeover.outcome).toBe("registration");
  });
});

test("an arbiter with an outdated view of the registry does not grant a name that is taken", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const name = cluster.nameAt(c);
  cluster.isolate(a, [c]);
  const holder = a.hold(name);
  cluster.pause(a, c);
  cluster.heal();
  const request = b.register(name, b.spawn());
  cluster.run(TICK_MS);
  expect(request.outcome).toBe("pending");
  cluster.resume();
  expect(request.answer).toMatchObject({ error: { holder } });
});

test("a just-released name can be registered even if its arbiter learns of the release late", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const name = cluster.nameAt(c);
  a.hold(name);
  cluster.pause(a, c);
  a.unregister(name);
  const request = b.register(name, b.spawn());
  cluster.resume();
  expect(request.outcome).toBe("registration");
});

test("pending name requests are resent to a peer that rejoins", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const [asked, granted] = [cluster.nameAt(b), cluster.nameAt(a)];
  cluster.loses = () => true;
  const request = a.register(asked, a.spawn());
  cluster.loses = ({ message }) => message.kind === "granted" || message.kind === "claimReleased";
  b.register(granted, b.spawn()).abandon();
  cluster.loses = () => false;
  b.act((nowMs) => b.scope.peerDown(a.id, { kind: "nodeDown", node: a.id, cause: "silent" }, nowMs));
  a.step((nowMs) => a.scope.peerRejoined(b.id, nowMs));
  cluster.heal();
  expect(request.outcome).toBe("registration");
  c.hold(granted);
});

describe("replies from a name's arbiter", () => {
  /** Node a sends a claim to arbiter b, whose messages are all dropped. The test sends b's replies itself. */
  function claiming(cluster: NameCluster) {
    const { a, b } = cluster;
    const name = cluster.nameAt(b);
    cluster.loses = ({ from }) => from === b;
    return { name, request: a.register(name, a.spawn()), reply: { scope: "default", claim: 1 } };
  }

  test("a name request is retried if its refusal does not identify the holder", () => {
    using cluster = new NameCluster();
    const { request, reply } = claiming(cluster);
    cluster.loses = () => false;
    cluster.a.receive(cluster.b.id, { kind: "refused", ...reply, holder: undefined });
    cluster.flow();
    expect(request.outcome).toBe("registration");
  });

  test("a name request's timeout is extended when the arbiter reports it as queued", () => {
    using cluster = new NameCluster();
    const { request, reply } = claiming(cluster);
    cluster.run(ARBITER_TIMEOUT_MS - 1);
    cluster.a.receive(cluster.b.id, { kind: "queued", ...reply });
    cluster.run(ARBITER_TIMEOUT_MS - 1);
    expect(request.outcome).toBe("pending");
  });

  test("a node releases a name that is granted after it cancelled the request", () => {
    using cluster = new NameCluster();
    const { name, request, reply } = claiming(cluster);
    request.abandon();
    expect(cluster.b.scope.names.sizes.dockets).toBe(0);
    cluster.a.receive(cluster.b.id, { kind: "granted", ...reply, name, current: [], taker: undefined });
    expect(cluster.count("claimReleased")).toBe(2);
  });

  test("a node ignores a duplicate grant for a name that it has already registered", () => {
    using cluster = new NameCluster();
    const { name, request, reply } = claiming(cluster);
    for (let copy = 0; copy < 2; copy += 1)
      cluster.a.receive(cluster.b.id, { kind: "granted", ...reply, name, current: [], taker: undefined });
    expect([request.outcome, cluster.count("claimReleased")]).toEqual(["registration", 0]);
  });
});

test("a name request that is resent while it runs is executed once", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  cluster.pause(c);
  b.register(cluster.nameAt(c), a.spawn());
  cluster.run(3 * MIN_RETRY_MS);
  cluster.resume();
  expect([cluster.count("request"), cluster.count("response")]).toEqual([3, 1]);
});
