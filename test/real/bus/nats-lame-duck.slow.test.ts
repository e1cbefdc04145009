import { describe, expect, test } from "vitest";
import { MIN_OVERLAP_MS } from "../../../src/bus/nats/server-move.ts";
import { type ClusterNode, natsBus, startNode } from "../../../src/index.ts";
import type { Clock } from "../../../src/kernel/time/clock.ts";
import { retryDelayMs } from "../../../src/kernel/time/retry-delay.ts";
import { deferred } from "../../../src/runtime/waiting/waits.ts";
import { RealClock } from "../../support/clocks/real-clock.ts";
import { eventually, pause } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";
import { ownedPerTest } from "../../support/per-test.ts";
import { NatsServer, startNatsCluster } from "../../support/servers/nats-server.ts";

const keep = ownedPerTest();

/** Long lame duck periods, so that no server disconnects a client even on a slow machine. */
const config = 'lame_duck_grace_period: "200s"\nlame_duck_duration: "300s"';
const logger = { debug() {}, info() {}, warn() {}, error() {} };

function closeAfterTest(peer: BusPeer): BusPeer {
  keep({ [Symbol.asyncDispose]: () => peer.connection.close() });
  return peer;
}

async function connectPeer(server: NatsServer): Promise<BusPeer> {
  return closeAfterTest(await BusPeer.connect(natsBus({ servers: server.url }), `peer-${server.port}`));
}

/** Resolves when the servers have routes to each other. */
async function untilRouted(servers: readonly NatsServer[]): Promise<void> {
  const peers = await Promise.all(servers.map(connectPeer));
  await Promise.all(peers.map((peer) => peer.listen("routed")));
  await eventually(() => {
    for (const peer of peers) peer.publish("routed", peer.name);
    return peers.every(({ texts }) => new Set(texts).size === peers.length - 1);
  });
  await Promise.all(peers.map(({ connection }) => connection.close()));
}

/** Starts two servers behind one address, which leads to the first until `retire` is called. */
async function startPair() {
  const cluster = keep(await startNatsCluster({ size: 2, proxied: true, config }));
  const [first = expect.unreachable(), second = expect.unreachable()] = cluster.servers;
  await untilRouted(cluster.servers);
  const proxy = keep(await TcpProxy.start(first.port));
  const retire = (): void => {
    proxy.redirect(second.port);
    first.signal("SIGUSR2");
  };
  return { cluster, first, second, proxy, retire, bus: natsBus({ servers: `127.0.0.1:${proxy.port}` }) };
}

/** Connects a client to the first server and a peer to the second. The test decides when the overlap of a move ends. */
async function startMover() {
  const pair = await startPair();
  const real = new RealClock();
  const waitsMs: number[] = [];
  const clock: Clock = {
    now: () => real.now(),
    endOfTurn: (run) => real.endOfTurn(run),
    after: (ms, run) => {
      waitsMs.push(ms);
      return real.after(ms === MIN_OVERLAP_MS ? 0 : ms, run);
    },
  };
  const replies = deferred<readonly string[]>();
  let pings = 0;
  const pingServers = () => {
    pings += 1;
    return replies.promise;
  };
  const mover = new BusPeer("mover");
  const options = { ...mover.options({ clock }), pingServers };
  closeAfterTest(mover.attach(await pair.bus.connect(options)));
  const peer = await connectPeer(pair.second);
  await Promise.all([mover.listen("in"), peer.listen("out")]);
  await eventually(() => {
    mover.publish("out", "ready");
    peer.publish("in", "ready");
    return mover.texts.length > 0 && peer.texts.length > 0;
  });
  return {
    ...pair,
    mover,
    peer,
    pings: () => pings,
    untilSecondMarker: () => eventually(() => waitsMs.includes(retryDelayMs(0, 1))),
    /** @param subjects the subjects on which peers have replied to the pings */
    endOverlap: (...subjects: string[]) => replies.resolve(subjects),
    beginOverlap: async () => {
      pair.retire();
      await eventually(() => pings > 0);
    },
    exchange: async (text: string) => {
      mover.publish("out", text);
      peer.publish("in", text);
      await Promise.all([mover.connection.flush(), peer.connection.flush()]);
    },
    received: () => [mover, peer].map(({ texts }) => texts.filter((text) => text !== "ready").join(" ")),
  };
}

describe("a connection to a NATS server that announces its shutdown", () => {
  test("messages stay in order while a client switches NATS servers", async () => {
    const { cluster, endOverlap, exchange, mover, peer, pings, proxy, received, retire, untilSecondMarker } =
      await startMover();
    cluster.cut(0, 1, "stall");
    await exchange("before");
    retire();
    await untilSecondMarker();
    await exchange("during");
    expect(pings()).toBe(0);
    cluster.heal(0, 1);
    // Real replies to the pings come after these messages.
    await eventually(() => received().every((texts) => texts.includes("during")));
    endOverlap();
    await eventually(() => mover.statusKinds.includes("moved") && proxy.open === 1);
    await exchange("after");
    await eventually(() => received().every((texts) => texts.includes("after")));
    expect(received()).toEqual(["before during during after", "before during during after"]);
    expect(mover.connection).toMatchObject({ epoch: 1, serverId: peer.connection.serverId });
  });

  test("a client that is switching NATS servers reconnects if the old server exits first", async () => {
    const { cluster, first, mover, retire, untilSecondMarker } = await startMover();
    cluster.cut(0, 1, "stall");
    retire();
    await untilSecondMarker();
    await first.kill();
    await eventually(() => mover.statusKinds.includes("disconnected") && mover.connection.connected);
    expect(mover.statusKinds).toEqual(["warning", "disconnected", "connected"]);
  });

  test("a client switching NATS servers keeps its old connection until peers answer on the new one", async () => {
    const { beginOverlap, endOverlap, exchange, mover, pings } = await startMover();
    await beginOverlap();
    endOverlap("in");
    await eventually(() => pings() > 2 || mover.statusKinds.includes("moved"));
    expect(mover.statusKinds).toEqual(["warning"]);
    await exchange("heard");
    await eventually(() => mover.statusKinds.includes("moved"));
  });

  test("no message is lost if the old NATS server exits during a client's switchover", async () => {
    const { beginOverlap, cluster, exchange, first, mover, received } = await startMover();
    await beginOverlap();
    cluster.cut(0, 1, "stall");
    await exchange("during");
    first.signal("SIGSTOP");
    const flushed = mover.connection.flush();
    await first.kill();
    await flushed;
    await eventually(() => received().every((texts) => texts === "during"));
    expect(mover.statusKinds).toEqual(["warning", "moved"]);
    expect(mover.statuses.at(-1)).toMatchObject({ isComplete: false });
  });

  test("a subscription made while a client is switching NATS servers moves to the new server", async () => {
    const { beginOverlap, endOverlap, mover, peer } = await startMover();
    await beginOverlap();
    mover.connection.subscribe("late");
    endOverlap();
    await eventually(() => mover.statusKinds.includes("moved"));
    await mover.connection.flush();
    peer.publish("late", "news");
    await eventually(() => mover.texts.includes("news"));
  });

  test("a client cancels its switch to a NATS server that is also shutting down", async () => {
    const { beginOverlap, exchange, mover, proxy, received, second } = await startMover();
    await beginOverlap();
    second.signal("SIGUSR2");
    await eventually(() => proxy.open === 1);
    await exchange("stayed");
    await eventually(() => received().every((texts) => texts === "stayed"));
    expect(mover.statusKinds.filter((kind) => kind !== "stopping")).toEqual(["warning"]);
  });

  test("a client leaving a NATS server does not switch to a server that has no cluster route to the old one", async () => {
    const { first, second } = await startPair();
    const unrouted = keep(await NatsServer.start());
    const proxies = await Promise.all([0, 1].map(async () => keep(await TcpProxy.start(first.port))));
    const real = new RealClock();
    const markerWaitsMs = [0, 1, 2, 3].map((retries) => retryDelayMs(0, retries));
    const clock: Clock = {
      now: () => real.now(),
      endOfTurn: (run) => real.endOfTurn(run),
      after: (ms, run) => real.after([...markerWaitsMs, MIN_OVERLAP_MS].includes(ms) ? ms / 20 : ms, run),
    };
    const bus = natsBus({ servers: proxies.map(({ port }) => `127.0.0.1:${port}`) });
    const mover = closeAfterTest(await BusPeer.connect(bus, "mover", { clock }));
    await eventually(() => proxies.filter(({ open }) => open > 0).length === 1);
    // The address in use is tried last.
    const [unused = expect.unreachable(), used = expect.unreachable()] = proxies.toSorted(
      (left, right) => left.open - right.open,
    );
    const dialed = unused.connections;
    unused.redirect(unrouted.port);
    used.redirect(second.port);
    first.signal("SIGUSR2");
    await eventually(() => mover.statusKinds.includes("moved") && unused.open === 0);
    expect(unused.connections).toBeGreaterThan(dialed);
    expect(mover.connection).toMatchObject({
      epoch: 1,
      serverId: (await connectPeer(second)).connection.serverId,
    });
  });

  test("closing the bus during a NATS server switchover closes both connections", async () => {
    const { beginOverlap, mover, proxy } = await startMover();
    await beginOverlap();
    expect(proxy.open).toBe(2);
    await mover.connection.close();
    await eventually(() => proxy.open === 0);
  });
});

/** Makes each node call, send and publish to all nodes. The returned function stops that, and checks what has arrived. */
async function beginTraffic(nodes: readonly ClusterNode[]): Promise<() => Promise<void>> {
  const inboxes = nodes.map((node) => {
    const numbers = nodes.map((): number[] => []);
    const process = node.spawn(([from, number]: [number, number]) => numbers[from]?.push(number));
    node.groups.join("all", process);
    return { numbers, pid: process.pid };
  });
  await eventually(() => nodes.every((node) => node.groups.members("all").length === nodes.length));
  const calls: Promise<unknown>[] = [];
  let count = 0;
  let isRunning = true;
  const running = (async () => {
    for (; isRunning; count += 3) {
      for (const [from, node] of nodes.entries()) {
        for (const { pid } of inboxes) {
          calls.push(node.call(pid, [from, count], { timeoutMs: 20_000 }).catch((error: unknown) => error));
          node.send(pid, [from, count + 1]);
        }
        node.groups.publish("all", [from, count + 2]);
      }
      await pause(5);
    }
  })();
  return async () => {
    isRunning = false;
    await running;
    expect((await Promise.all(calls)).filter((reply) => reply instanceof Error)).toEqual([]);
    const streams = inboxes.flatMap(({ numbers }) => numbers);
    await eventually(() => streams.every((stream) => stream.includes(count - 1)));
    for (const stream of streams) expect(stream).toEqual(Array.from({ length: count }, (_, index) => index));
  };
}

describe("nodes on a NATS server that announces its shutdown", () => {
  test("no message is lost, duplicated or reordered during a rolling restart of all NATS servers", async () => {
    const { servers } = keep(await startNatsCluster({ size: 3, config }));
    const [first = expect.unreachable()] = servers;
    await untilRouted(servers);
    // All nodes begin on the first server, and so move at once.
    const proxies = await Promise.all(servers.map(async () => keep(await TcpProxy.start(first.port))));
    const bus = natsBus({ servers: proxies.map(({ port }) => `127.0.0.1:${port}`) });
    const start = async (name: string) => keep(await startNode({ cluster: "duck", name, bus, logger }));
    const nodes = await Promise.all(["a", "b", "c"].map(start));
    for (const [index, { port }] of servers.entries()) proxies[index]?.redirect(port);
    const checkTraffic = await beginTraffic(nodes);
    for (const server of servers) {
      server.signal("SIGUSR2");
      await eventually(() => proxies.every((proxy) => proxy.openTo(server.port) === 0));
      await server.kill();
      await server.run();
      await untilRouted(servers);
    }
    await checkTraffic();
    expect(nodes.map((node) => node.stats().reconnects)).toEqual([0, 0, 0]);
  });

  test.each([
    ["old", 0],
    ["new", 1],
  ])(
    "a client switching NATS servers loses no message even if a cluster route from its %s server stalls",
    async (_, stalled) => {
      const cluster = keep(await startNatsCluster({ size: 3, proxied: true, config }));
      const [first = expect.unreachable(), second = expect.unreachable(), third = expect.unreachable()] =
        cluster.servers;
      await untilRouted(cluster.servers);
      const proxy = keep(await TcpProxy.start(first.port));
      const start = async (name: string, { port }: { port: number }) =>
        keep(
          await startNode({ cluster: "duck", name, bus: natsBus({ servers: `127.0.0.1:${port}` }), logger }),
        );
      const checkTraffic = await beginTraffic(await Promise.all([start("a", proxy), start("b", third)]));
      cluster.cut(stalled, 2, "stall");
      await pause(50);
      proxy.redirect(second.port);
      first.signal("SIGUSR2");
      await pause(1.5 * MIN_OVERLAP_MS);
      cluster.heal(stalled, 2);
      await eventually(() => proxy.openTo(first.port) === 0);
      await checkTraffic();
    },
  );

  test.each([
    ["on the stopping server, and is declared down at once", 0],
    ["on a third server, and is not yet declared down", 2],
  ])("a node switches NATS servers without waiting for a dead peer: the peer was %s", async (_, victimAt) => {
    const cluster = keep(await startNatsCluster({ size: 3, config }));
    const [first = expect.unreachable(), second = expect.unreachable()] = cluster.servers;
    await untilRouted(cluster.servers);
    const proxy = keep(await TcpProxy.start(first.port));
    const victimProxy = keep(await TcpProxy.start(cluster.servers[victimAt]?.port ?? 0));
    // No timeout ends the wait for the dead peer.
    const failureDetection = {
      heartbeatMs: 200,
      suspectAfterMs: 600,
      deadAfterMs: 300_000,
      busGraceMs: 300_000,
      ...(victimAt === 0 ? {} : { disconnectGraceMs: 200_000 }),
    };
    const start = async (name: string, { port }: { port: number }) => {
      const bus = natsBus({ servers: `127.0.0.1:${port}` });
      return keep(await startNode({ cluster: "duck", name, bus, logger, failureDetection }));
    };
    const mover = await start("mover", proxy);
    await start("victim", victimProxy);
    await victimProxy[Symbol.asyncDispose]();
    proxy.redirect(second.port);
    first.signal("SIGUSR2");
    await eventually(() => proxy.openTo(first.port) === 0);
    expect(mover.nodes()).toHaveLength(victimAt === 0 ? 1 : 2);
  });

  test("a client completes its switch to another NATS server once a hung peer is declared down", async () => {
    const { bus, first, proxy, retire, second } = await startPair();
    const toPeer = keep(await TcpProxy.start(second.port));
    const failureDetection = { heartbeatMs: 100, suspectAfterMs: 300, deadAfterMs: 2_000 };
    const options = { cluster: "duck", failureDetection, logger };
    const mover = keep(await startNode({ ...options, bus }));
    keep(await startNode({ ...options, bus: natsBus({ servers: `127.0.0.1:${toPeer.port}` }) }));
    await eventually(() => mover.nodes().length === 2);
    toPeer.stall();
    retire();
    await eventually(() => proxy.openTo(first.port) === 0);
    expect([mover.nodes().length, mover.stats().reconnects]).toEqual([1, 0]);
    toPeer.heal();
    await eventually(() => mover.nodes().length === 2);
  });

  test("a node notifies its peers after it has moved to another NATS server", async () => {
    const { bus, retire, second } = await startPair();
    keep(await startNode({ cluster: "duck", bus, logger }));
    const observer = await connectPeer(second);
    await observer.listen("rc.*.all.*");
    retire();
    await eventually(() => observer.texts.some((frame) => frame.includes(observer.connection.serverId)));
  });
});
