import { describe, expect, test } from "vitest";
import { natsBus, startNode } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";
import { ownedPerTest } from "../../support/per-test.ts";
import { NatsServer, startNatsCluster } from "../../support/servers/nats-server.ts";
import { SilentServer } from "../../support/servers/silent-server.ts";

const keep = ownedPerTest();
const logger = { debug() {}, info() {}, warn() {}, error() {} };

async function connectPeer(port: number): Promise<BusPeer> {
  const peer = await BusPeer.connect(natsBus({ servers: `127.0.0.1:${port}` }), `peer-${port}`);
  keep({ [Symbol.asyncDispose]: () => peer.connection.close() });
  return peer;
}

/** Connects a client through a proxy, and a sender directly to the same server. */
async function startClient(given?: NatsServer) {
  const server = given ?? keep(await NatsServer.start());
  const proxy = keep(await TcpProxy.start(server.port));
  const [client, sender] = await Promise.all([connectPeer(proxy.port), connectPeer(server.port)]);
  await client.listen("in");
  return { client, proxy, sender };
}

/** Like `startClient`, with another server that has a route to the client's and knows its subscriptions. */
async function startRoutedClient() {
  const [own, { port } = expect.unreachable()] = keep(await startNatsCluster({ size: 2 })).servers;
  const { client, proxy } = await startClient(own);
  const other = await connectPeer(port);
  await eventually(() => {
    other.publish("in", "routed");
    return client.texts.includes("routed");
  });
  return { client, other, port, proxy };
}

describe("a connection whose server does not answer a ping", () => {
  test("a client whose NATS server freezes reconnects to another server and resubscribes", async () => {
    const { client, other, port, proxy } = await startRoutedClient();
    proxy.stallOpen();
    proxy.redirect(port);
    client.connection.failOverIfSilent?.(10);
    await eventually(() => client.connection.epoch === 2);
    await client.connection.flush();
    other.publish("in", "hello");
    await eventually(() => client.texts.includes("hello"));
    expect(client.statusKinds).toEqual(["disconnected", "connected"]);
  });

  test("NATS failover opens another connection while its first attempt hangs on a frozen server", async () => {
    const { client, port, proxy } = await startRoutedClient();
    const frozen = keep(await SilentServer.start({}));
    proxy.stallOpen();
    proxy.redirect(frozen.port);
    client.connection.failOverIfSilent?.(10);
    await eventually(() => frozen.open > 1 || frozen.connections > frozen.open);
    expect(frozen.open).toBeGreaterThan(1);
    proxy.redirect(port);
    await eventually(() => client.connection.epoch === 2);
  });

  test("a client does not fail over to a NATS server that has no route to the cluster", async () => {
    const { client, proxy } = await startClient();
    proxy.stallOpen();
    proxy.redirect(keep(await NatsServer.start()).port);
    client.connection.failOverIfSilent?.(10);
    await eventually(() => proxy.connections >= 5 || client.statuses.length > 0);
    expect(client.statuses).toEqual([]);
  });

  test("NATS failover is abandoned if the new connection reaches the same server as the old one", async () => {
    const { client, proxy, sender } = await startClient();
    proxy.stallOpen();
    sender.publish("in", "held");
    client.connection.failOverIfSilent?.(10);
    await eventually(() => proxy.connections >= 3 || client.statuses.length > 0);
    proxy.heal();
    await eventually(() => client.texts.includes("held") || client.statuses.length > 0);
    expect(client.statuses).toEqual([]);
    await eventually(() => proxy.open === 1);
  });

  test("NATS failover is cancelled if the stalled server responds before the switch completes", async () => {
    const greeting = (id: string) => `INFO {"server_id":"${id}","max_payload":1024,"headers":true}\r\n`;
    // After the login, this server's pongs are stuck behind other data.
    const reply = (data: string) => (data.includes("CONNECT") ? "PONG\r\n" : "");
    const slow = keep(await SilentServer.start({ greeting: greeting("slow"), reply }));
    const other = keep(await SilentServer.start({ greeting: greeting("other") }));
    const proxy = keep(await TcpProxy.start(slow.port));
    const client = await connectPeer(proxy.port);
    client.connection.subscribe("in");
    proxy.redirect(other.port);
    client.connection.failOverIfSilent?.(10);
    await eventually(() => other.connections === 1);
    slow.say("MSG in 2 4\r\nlate\r\n");
    await eventually(() => client.texts.includes("late"));
    other.say("PONG\r\n");
    await eventually(() => other.connections > 1 || client.statuses.length > 0);
    expect(client.statuses).toEqual([]);
    slow.say("PONG\r\n");
    await eventually(() => other.open === 0);
  });
});

test("the only node on a frozen NATS server fails over before it is declared down", async () => {
  const { servers } = keep(await startNatsCluster({ size: 2 }));
  const [frozen = expect.unreachable(), healthy = expect.unreachable()] = servers;
  const proxy = keep(await TcpProxy.start(frozen.port));
  const failureDetection = { heartbeatMs: 200, suspectAfterMs: 600, deadAfterMs: 5_000 };
  const start = async (name: string, port: number) => {
    const bus = natsBus({ servers: `127.0.0.1:${port}` });
    return keep(await startNode({ cluster: "failover", name, bus, failureDetection, logger }));
  };
  const [mover, peer] = [await start("mover", proxy.port), await start("peer", healthy.port)];
  await eventually(() => [mover, peer].every((node) => node.nodes().length === 2));
  const received: unknown[] = [];
  const { pid } = peer.spawn((message) => void received.push(message));
  const { down } = peer.monitor(mover.spawn());
  proxy.redirect(healthy.port);
  // A resumed server that fails to write to a closed connection discards what it has not read from it yet.
  proxy.hideClientCloses();
  await frozen.freeze();
  mover.send(pid, "while frozen");
  expect(await Promise.race([down, eventually(() => received.length > 0)])).toBe(undefined);
  frozen.signal("SIGCONT");
  await eventually(() => peer.stats().frames.dropped.stale > 0);
  expect(received).toEqual(["while frozen"]);
  expect(mover.stats().reconnects).toBe(1);
});
