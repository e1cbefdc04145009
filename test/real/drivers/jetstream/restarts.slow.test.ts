import { cp, rm } from "node:fs/promises";
import { connect, DiscardPolicy } from "nats";
import { expect, test } from "vitest";
import { natsBus, startNode } from "../../../../src/index.ts";
import { type JetstreamLeasesOptions, jetstreamLeases } from "../../../../src/jetstream.ts";
import { SessionClient, VALUE } from "../../../contract/lease/session-client.ts";
import { eventually, pause } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer, startNatsCluster } from "../../../support/servers/nats-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";
import { openPastNewLog } from "../../../support/strict/new-log.ts";

const LONG_MS = 120_000;
const SHORT_MS = 1_500;
const own = ownedPerTest();

function clientOf(options: JetstreamLeasesOptions, name: string): SessionClient {
  const peer = new LeasePeer(jetstreamLeases(options), name);
  own({ [Symbol.asyncDispose]: () => peer.close() });
  return new SessionClient(peer, 0);
}

async function member(options: JetstreamLeasesOptions, name: string): Promise<SessionClient> {
  const client = clientOf(options, name);
  await client.peer.askWithRetry(0, { kind: "open", session: client.id, connection: client.connection });
  return client;
}

/** The node that begins the log. */
async function founder(options: JetstreamLeasesOptions): Promise<SessionClient> {
  const client = clientOf(options, "holder");
  await openPastNewLog(client);
  return client;
}

async function isGuarded({ peer }: SessionClient): Promise<boolean> {
  return (await peer.askWithRetry(0, { kind: "read", names: ["x"] })).kind === "guarded";
}

async function adminOf({ url }: NatsServer) {
  const client = await connect({ servers: url, reconnect: false });
  own({ [Symbol.asyncDispose]: () => client.close() });
  return client;
}

async function usedServer(ttlMs: number) {
  const server = own(await NatsServer.start({ jetstream: true }));
  const options = { servers: server.url, ttlMs };
  return { server, options, holder: await founder(options) };
}

async function restart(server: NatsServer): Promise<void> {
  await server.kill();
  await server.run();
}

test.concurrent("after a power failure, new nodes get nothing until earlier leases have expired", async () => {
  const { holder, options, server } = await usedServer(LONG_MS);
  const [data, onDisk] = [`${server.directory}/jetstream`, `${server.directory}/on-disk`];
  await cp(data, onDisk, { recursive: true });
  await holder.take("x");
  await server.kill();
  // The holder does not get to report the loss.
  await holder.peer.close();
  await rm(data, { recursive: true });
  await cp(onDisk, data, { recursive: true });
  await server.run();
  for (const name of ["first", "second"]) {
    const client = await member(options, name);
    const items = [{ name: "x", claim: 1, proposal: 1, value: VALUE, ticket: undefined }];
    const reply = await client.ask("acquire", { items });
    expect(reply.kind === "guarded" && reply.waitMs).toBeGreaterThan(LONG_MS / 2);
  }
});

test.concurrent("after a restart without the volume, a starting node does not get a held name", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const proxy = own(await TcpProxy.start(server.port));
  const holder = await founder({ servers: `nats://127.0.0.1:${proxy.port}`, ttlMs: LONG_MS });
  await holder.take("x");
  proxy.cut();
  await server.kill();
  await rm(`${server.directory}/jetstream`, { recursive: true });
  await server.run();
  const starter = await member({ servers: server.url, ttlMs: LONG_MS }, "starter");
  const items = [{ name: "x", claim: 1, proposal: 1, value: VALUE, ticket: undefined }];
  expect(await starter.ask("acquire", { items })).toMatchObject({ kind: "guarded" });
  proxy.heal();
  await eventually(async () => {
    const reply = await starter.peer.askWithRetry(0, { kind: "read", names: ["x"] });
    return reply.kind === "guarded" && reply.waitMs > LONG_MS / 2;
  });
});

test.concurrent("the first requests on a new stream wait, without an error or a warning", async () => {
  const servers = own(await NatsServer.start({ jetstream: true })).url;
  const warnings: string[] = [];
  const warn = (_: object, message: string): void => void warnings.push(message);
  const logger = { debug() {}, info() {}, warn, error: warn };
  const leases = jetstreamLeases({ servers });
  await using node = await startNode({ cluster: "new", bus: natsBus({ servers }), leases, logger });
  const { strictNames } = node;
  const results = await Promise.all([
    strictNames.lookup("a"),
    strictNames.register("b", node.spawn()).then((lease) => lease.isHeld()),
    strictNames.withLock("c", () => "ran", { ifAvailable: true }),
    strictNames.withLock("d", () => "ran", { permits: 2 }),
  ]);
  expect(results).toEqual([undefined, true, "ran", "ran"]);
  expect(warnings).not.toContain("Strict names are not available yet.");
});

test.concurrent("a restart that adds a leaf connection and loses nothing ends no lease", async () => {
  const { holder, server } = await usedServer(LONG_MS);
  await holder.take("x");
  await server.configure(`leafnodes { remotes: [{ url: "nats://127.0.0.1:${await freePort()}" }] }`);
  await restart(server);
  await eventually(() => holder.peer.calls.filter((call) => call === "connected 0").length === 2);
  expect(await holder.renew()).toMatchObject({ kind: "kept", waitMs: expect.any(Number) });
  expect(await isGuarded(holder)).toBe(true);
});

test.concurrent("the guard period ends although no node lasts that long", async () => {
  const { holder, options, server } = await usedServer(SHORT_MS);
  await holder.peer.close();
  await restart(server);
  await (await member(options, "first")).peer.close();
  await pause(1.1 * SHORT_MS);
  expect(await isGuarded(await member(options, "second"))).toBe(false);
});

test.concurrent("an old connection shows that the restart was long ago", async () => {
  const { holder, options, server } = await usedServer(SHORT_MS);
  await holder.peer.close();
  await restart(server);
  await adminOf(server);
  await pause(1.1 * SHORT_MS);
  expect(await isGuarded(await member(options, "first"))).toBe(false);
});

test.concurrent("a node notices that another server of the cluster, which has the only replica, restarted", async () => {
  const { servers } = own(await startNatsCluster({ size: 3, jetstream: true }));
  const optionsOf = (list: readonly NatsServer[]) =>
    ({ servers: list.map(({ url }) => url), replicas: 1, ttlMs: LONG_MS }) as const;
  await (await founder(optionsOf(servers))).peer.close();
  const { streams } = await (await adminOf(servers[0] as NatsServer)).jetstreamManager();
  const { cluster } = await streams.info("rollcall-lease-default");
  const host = servers[Number(cluster?.leader?.slice(1))] as NatsServer;
  const options = optionsOf(servers.filter((server) => server !== host));
  const before = await member(options, "before");
  expect(await isGuarded(before)).toBe(false);
  await before.peer.close();
  await restart(host);
  expect(await isGuarded(await member(options, "after"))).toBe(true);
});

test.concurrent("the stream and the permissions of 0.9.0 cause no wait, and a restart still does", async () => {
  const permissions = `publish: { deny: ["$SYS.>"] }`;
  const config = `authorization { users: [ { user: u, password: p, permissions: { ${permissions} } } ] }`;
  const server = own(await NatsServer.start({ jetstream: true, config }));
  const admin = await connect({ servers: server.url, user: "u", pass: "p", reconnect: false });
  const stream = { name: "rollcall-lease-default", subjects: ["rollcall-lease.default.>"] };
  await (await admin.jetstreamManager()).streams.add({ ...stream, discard: DiscardPolicy.New });
  await admin.close();
  const options = { servers: server.url, user: "u", pass: "p", ttlMs: LONG_MS };
  await (await founder(options)).peer.close();
  for (const name of ["first", "second"]) {
    const client = await member(options, name);
    expect(await isGuarded(client)).toBe(false);
    await client.peer.close();
  }
  await restart(server);
  expect(await isGuarded(await member(options, "third"))).toBe(true);
});
