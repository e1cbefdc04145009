import { connect } from "nats";
import { expect, test } from "vitest";
import { type JetstreamLeasesOptions, jetstreamLeases } from "../../../../src/jetstream.ts";
import { SessionClient } from "../../../contract/lease/session-client.ts";
import { doctor } from "../../../support/doctor.ts";
import { eventually } from "../../../support/eventually.ts";
import { FakeNames } from "../../../support/network/fake-names.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer, startNatsCluster } from "../../../support/servers/nats-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";
import { openPastNewLog } from "../../../support/strict/new-log.ts";

const NOT_ONE_CLUSTER = "are not one cluster";
const own = ownedPerTest();

const single = async (config = "") => own(await NatsServer.start({ jetstream: true, config }));
const urlsOf = (servers: readonly NatsServer[]) => servers.map(({ url }) => url);

function ownPeer(options: JetstreamLeasesOptions): LeasePeer {
  const peer = new LeasePeer(jetstreamLeases(options), "a");
  own({ [Symbol.asyncDispose]: () => peer.close() });
  return peer;
}

async function expectUsable(options: JetstreamLeasesOptions): Promise<void> {
  const peer = ownPeer(options);
  await openPastNewLog(new SessionClient(peer, 0));
  expect(peer.warnings.join()).not.toContain(NOT_ONE_CLUSTER);
  await peer.close();
}

async function expectRefused(options: JetstreamLeasesOptions, reason: string): Promise<void> {
  const peer = ownPeer(options);
  await eventually(() => peer.warnings.join().includes(reason) || peer.isConnected(0));
  expect(peer.isConnected(0)).toBe(false);
  await peer.close();
}

async function countStreams({ url }: NatsServer): Promise<number> {
  const client = await connect({ servers: url });
  own({ [Symbol.asyncDispose]: () => client.close() });
  return (await (await client.jetstreamManager()).getAccountInfo()).streams;
}

test.concurrent.each([
  ["single servers", "", undefined],
  ["servers with a cluster name but no routes", "cluster { name: shop }", undefined],
  ["such servers with replicas: 1", "cluster { name: shop }", 1],
] as const)("nodes and doctor refuse unlinked %s", async (_label, config, replicas) => {
  const list = [await single(config), await single(config)];
  const servers = urlsOf(list);
  await expectRefused({ servers, replicas }, NOT_ONE_CLUSTER);
  expect(await Promise.all(list.map(countStreams))).toEqual([0, 0]);
  expect(await doctor({ NATS_URL: servers.join(), ROLLCALL_LEASES: "jetstream" })).toContainEqual(
    expect.objectContaining({ level: "fail", what: expect.stringContaining(NOT_ONE_CLUSTER) }),
  );
  for (const url of servers) await expectUsable({ servers: url, replicas });
  await expectRefused({ servers, replicas }, NOT_ONE_CLUSTER);
});

test.concurrent("two clusters with the same name are refused, and one with a dead server is not", async () => {
  const start = async () => own(await startNatsCluster({ size: 3, jetstream: true })).servers;
  const [left, right] = await Promise.all([start(), start()]);
  await expectUsable({ servers: [...urlsOf(left), `nats://127.0.0.1:${await freePort()}`] });
  await expectUsable({ servers: urlsOf(right) });
  for (const bucket of ["default", "new"])
    await expectRefused({ servers: urlsOf([...left, ...right]), bucket }, NOT_ONE_CLUSTER);
});

test.concurrent("two addresses of one server are accepted", async () => {
  const server = await single();
  const proxy = own(await TcpProxy.start(server.port));
  await expectUsable({ servers: [server.url, `nats://127.0.0.1:${proxy.port}`] });
});

test.concurrent("a single server gets no new stream while another address is silent", async () => {
  const [server, frozen] = [await single(), await single()];
  await frozen.freeze();
  const servers = urlsOf([server, frozen]);
  await expectRefused({ servers }, "which does not answer");
  await expectUsable({ servers: server.url });
  await expectUsable({ servers });
});

test.concurrent("a refused node goes on when the second address leads to its own server", async () => {
  const [server, other] = [await single(), await single()];
  const proxy = own(await TcpProxy.start(other.port));
  const peer = ownPeer({ servers: [server.url, `nats://127.0.0.1:${proxy.port}`] });
  await eventually(() => peer.warnings.join().includes(NOT_ONE_CLUSTER));
  proxy.redirect(server.port);
  await openPastNewLog(new SessionClient(peer, 0));
});

test("a host name must not lead to two single servers", async () => {
  const [server, other] = [await single(), await single()];
  const proxy = own(await TcpProxy.start(other.port, server.port, "127.0.0.2"));
  new FakeNames(["127.0.0.1", "127.0.0.2", "127.0.0.3"]);
  const servers = `server.test:${server.port}`;
  await expectRefused({ servers }, NOT_ONE_CLUSTER);
  proxy.redirect(server.port);
  await expectUsable({ servers });
});

test.concurrent("a single server with a leaf connection gets a stream with one replica", async () => {
  const { url } = await single(`leafnodes { remotes: [{ url: "nats://127.0.0.1:${await freePort()}" }] }`);
  await expectUsable({ servers: url });
  await expectUsable({ servers: url });
});
