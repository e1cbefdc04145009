import { connect as connectV3 } from "@nats-io/transport-node";
import { connect as connectV2 } from "nats";
import { describe, expect, test } from "vitest";
import { embeddedBus, natsBus } from "../../../../src/index.ts";
import { eventually, pause } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer, startNatsCluster } from "../../../support/servers/nats-server.ts";
import {
  busAt,
  expectTopicsWork,
  keysIn,
  range,
  type Site,
  startSite,
  untilJoined,
  untilLinked,
} from "./sites.ts";

const keep = ownedPerTest();
const start = async (...args: Parameters<typeof startSite>) => keep(await startSite(...args));
const startServer = async (config = "") => keep(await NatsServer.start({ config }));

/** How many users a node has when its bus restarts. */
const USERS = 2_000;

/** No outage in these tests is long enough to take a node down, even on a busy machine. */
const patient = {
  failureDetection: { deadAfterMs: 120_000, busGraceMs: 120_000, disconnectGraceMs: 60_000 },
};

const TOPOLOGIES = {
  route: async () => keep(await startNatsCluster({ size: 2 })).servers,
  "leaf connection": async () => {
    const port = await freePort();
    return [
      await startServer(`leafnodes { listen: 127.0.0.1:${port} }`),
      await startServer(`leafnodes { remotes: [{ url: "nats://127.0.0.1:${port}" }] }`),
    ];
  },
  gateway: async () => {
    const ports = [await freePort(), await freePort()];
    const gateways = ports.map((port, index) => `{ name: g${index}, url: "nats://127.0.0.1:${port}" }`);
    return Promise.all(
      ports.map((port, index) =>
        startServer(`gateway { name: g${index}, listen: 127.0.0.1:${port}, gateways: [${gateways}] }`),
      ),
    );
  },
};

describe("topics across NATS servers", () => {
  test.concurrent.each(Object.entries(TOPOLOGIES))(
    "after settled(), a broadcast crosses a %s",
    async (_link, startServers) => {
      const servers = await startServers();
      const [first = expect.unreachable(), second = expect.unreachable()] = servers;
      await untilLinked(servers);
      const [a, b] = [await start("a", busAt(first), patient), await start("b", busAt(second), patient)];
      await untilJoined(a, b);
      for (const [sender, receiver] of [[a, b] as const, [b, a] as const]) {
        // A gateway remembers subjects without subscribers, and has to be told that they have one now.
        for (const n of range(5)) sender.topics.broadcast(`${receiver.node.name} ${n}`, "early");
        await expectTopicsWork(sender, receiver);
        for (const n of range(5)) {
          const received = receiver.listen(`${receiver.node.name} ${n}`);
          await receiver.node.settled();
          sender.topics.broadcast(`${receiver.node.name} ${n}`, n);
          await eventually(() => received.includes(n));
        }
      }
    },
  );

  test("a lame duck move neither loses nor repeats broadcasts", async () => {
    const config = 'lame_duck_grace_period: "200s"\nlame_duck_duration: "300s"';
    const { servers } = keep(await startNatsCluster({ size: 2, config }));
    const [first = expect.unreachable(), second = expect.unreachable()] = servers;
    await untilLinked(servers);
    const proxy = keep(await TcpProxy.start(first.port));
    const [mover, peer] = [
      await start("mover", busAt(proxy), patient),
      await start("peer", busAt(second), patient),
    ];
    const sites = [mover, peer];
    const topics = range(USERS / 10).map(String);
    const received = sites.map((site) => site.listen(...topics));
    for (const { node, presence } of sites) presence.track(node.spawn(), "room", node.name);
    await untilJoined(mover, peer);
    let sent = 0;
    const send = (): void => {
      for (const end = sent + 10; sent < end; sent += 1)
        for (const site of sites) site.topics.broadcast(String(sent % topics.length), [site.node.name, sent]);
    };
    proxy.redirect(second.port);
    first.signal("SIGUSR2");
    while (proxy.openTo(first.port) > 0) {
      send();
      await Promise.all([mover.node.flushed(), pause(2)]);
    }
    send();
    await expectTopicsWork(mover, peer);
    await expectTopicsWork(peer, mover);
    for (const messages of received as [string, number][][])
      for (const sender of ["mover", "peer"])
        expect(messages.flatMap(([name, n]) => (name === sender ? n : []))).toEqual(range(sent));
    await eventually(() => sites.every((site) => keysIn(site, "room") === "mover,peer"));
    expect(mover.node.stats()).toMatchObject({ reconnects: 0, topicGaps: 0 });
  });

  test("a lame duck move waits until a third server knows the subscriptions", async () => {
    const config = 'lame_duck_grace_period: "200s"\nlame_duck_duration: "300s"';
    const cluster = keep(await startNatsCluster({ size: 3, proxied: true, config }));
    const [old = expect.unreachable(), next = expect.unreachable(), third = expect.unreachable()] =
      cluster.servers;
    await untilLinked(cluster.servers);
    const proxy = keep(await TcpProxy.start(old.port));
    const [mover, peer] = [
      await start("mover", busAt(proxy), patient),
      await start("peer", busAt(third), patient),
    ];
    const received = mover.listen("x");
    await untilJoined(mover, peer);
    let sent = 0;
    const sendWhile = async (condition: () => boolean): Promise<void> => {
      for (; condition(); sent += 1) {
        peer.topics.broadcast("x", sent);
        await pause(20);
      }
    };
    cluster.cut(1, 2, "stall");
    proxy.redirect(next.port);
    old.signal("SIGUSR2");
    // Longer than the shortest overlap of a move.
    await sendWhile(() => sent < 80);
    cluster.heal(1, 2);
    await sendWhile(() => proxy.openTo(old.port) > 0);
    await expectTopicsWork(peer, mover);
    expect(received).toEqual(range(sent));
  });
});

describe("topics during an outage of the bus", () => {
  /** Changes presences while the bus is away, and checks that they converge and that every topic works afterwards. */
  async function expectRecovery(
    [a, b]: readonly [Site, Site],
    users: number,
    outage: { begin(): Promise<unknown>; end(): Promise<unknown> },
  ): Promise<void> {
    const topics = range(users).map((user) => `user:${user}`);
    const received = b.listen(...topics);
    const [ann, bob] = [a.node.spawn(), b.node.spawn()];
    for (const topic of topics) b.presence.track(bob, topic, "bob");
    const shared = topics.filter((_, index) => index % 10 === 9);
    for (const topic of shared) a.presence.track(ann, topic, "ann");
    await untilJoined(a, b);
    await outage.begin();
    const amy = a.node.spawn();
    for (const topic of shared) a.presence.track(amy, topic, "amy");
    ann.exit();
    await outage.end();
    await eventually(() => [a, b].every(({ node }) => node.stats().reconnects > 0));
    await eventually(() =>
      shared.every((topic) => [a, b].every((site) => keysIn(site, topic) === "amy,bob")),
    );
    await b.node.settled();
    for (const topic of topics) a.topics.broadcast(topic, topic);
    await eventually(() => received.length >= users);
    expect(received).toEqual(topics);
    expect([...a.downs, ...b.downs].filter((name) => name !== "host")).toEqual([]);
  }

  const restartOf = (server: NatsServer) => ({ begin: () => server.kill(), end: () => server.run() });

  test("thousands of subscriptions and presences return after a NATS restart", async () => {
    const server = await startServer();
    const sites = [
      await start("a", busAt(server), patient),
      await start("b", busAt(server), patient),
    ] as const;
    await expectRecovery(sites, USERS, restartOf(server));
  });

  test.each([
    ["nats 2", connectV2],
    ["nats 3", connectV3],
  ])("topics work on a user's own connection, also after a restart (%s)", async (_client, connect) => {
    const server = await startServer();
    const startOwn = async (name: string) => {
      const retries = { maxReconnectAttempts: -1, reconnectTimeWait: 50 };
      const connection = await connect({ servers: server.url, ...retries });
      keep({ [Symbol.asyncDispose]: () => connection.close() });
      return start(name, natsBus({ connection }), patient);
    };
    const [a, b] = [await startOwn("a"), await startOwn("b")];
    // Such a connection echoes the node's own messages.
    const own = a.listen("user:0");
    await expectRecovery([a, b], USERS / 25, restartOf(server));
    await expectTopicsWork(b, a);
    expect(own).toEqual(["user:0"]);
  });

  test("topics survive a change of the embedded bus's host", async () => {
    const port = await freePort();
    const join = (name: string) => start(name, embeddedBus({ port }), patient);
    const [host, a, b] = [await join("host"), await join("a"), await join("b")];
    await untilJoined(host, a, b);
    await expectTopicsWork(host, a);
    await expectTopicsWork(b, host);
    await expectRecovery([a, b], USERS / 25, { begin: () => host.node.stop(), end: async () => {} });
  });
});

test("a topic whose only subscriber is replaced in one turn delivers to the new one", async () => {
  await using server = await NatsServer.start();
  await using a = await startSite("a", busAt(server));
  await using b = await startSite("b", busAt(server));
  await untilJoined(a, b);
  const first = a.topics.subscribe("user", () => {});
  await a.node.settled();
  first.unsubscribe();
  const received = a.listen("user");
  b.topics.broadcast("user", "hello");
  await eventually(() => received.length > 0);
  expect(received).toEqual(["hello"]);
});
