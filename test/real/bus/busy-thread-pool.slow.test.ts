// Needs: openssl

import { execFileSync } from "node:child_process";
import dns from "node:dns";
import { closeSync, mkdtempSync, openSync, read, rmSync, writeSync } from "node:fs";
import { syncBuiltinESMExports } from "node:module";
import { createServer, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test, vi } from "vitest";
import { natsBus } from "../../../src/bus/nats.ts";
import { HostResolver } from "../../../src/clients/host-resolver.ts";
import { tlsOptionsFor } from "../../../src/clients/nats/tls.ts";
import { parseRedisAddress } from "../../../src/drivers/redis/client/address.ts";
import { OwnConnection } from "../../../src/drivers/redis/objects/access.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";
import { redisLeases } from "../../../src/redis.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";
import { makeCertificates } from "../../support/servers/certificates.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";
import { LeasePeer } from "../../support/strict/lease-peer.ts";

function keep<T extends AsyncDisposable>(disposable: T): T {
  onTestFinished(async () => void (await disposable[Symbol.asyncDispose]()));
  return disposable;
}

function makeFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "rollcall-pool-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  return folder;
}

/** Blocks every thread of the pool in a read from an empty pipe, until the test ends. */
function fillThreadPool(): void {
  const path = join(makeFolder(), "pipe");
  execFileSync("mkfifo", [path]);
  const pipe = openSync(path, "r+");
  const length = Number(process.env["UV_THREADPOOL_SIZE"] ?? 4);
  const reads = Array.from({ length }, () => promisify(read)(pipe, Buffer.alloc(1), 0, 1, null));
  onTestFinished(async () => {
    writeSync(pipe, Buffer.alloc(length));
    await Promise.all(reads);
    closeSync(pipe);
  });
}

/** Replaces the system's lookup. It answers with `address`, once `ready` has resolved. */
function fakeLookup(address: string) {
  const state = { address, ready: Promise.resolve() };
  const spy = vi.spyOn(dns.promises, "lookup").mockImplementation((async () => {
    await state.ready;
    return [{ address: state.address, family: 4 }];
  }) as never);
  syncBuiltinESMExports();
  onTestFinished(() => {
    spy.mockRestore();
    syncBuiltinESMExports();
  });
  /** Changes the address. Lookups hang until the returned function is called. */
  const moveTo = (next: string): (() => void) => {
    let answer = (): void => undefined;
    state.address = next;
    state.ready = new Promise((resolve) => (answer = resolve));
    return answer;
  };
  return { moveTo };
}

async function startTlsNats() {
  const { ca, cert, key } = makeCertificates(makeFolder());
  const config = `tls { cert_file: "${cert}", key_file: "${key}", ca_file: "${ca}", verify: true }`;
  const server = keep(await NatsServer.start({ config, jetstream: true }));
  const proxy = keep(await TcpProxy.start(server.port));
  const options = { servers: `localhost:${proxy.port}`, tls: { caFile: ca, certFile: cert, keyFile: key } };
  return { options, proxy };
}

async function connectBus(options: Parameters<typeof natsBus>[0]) {
  const { connection } = await BusPeer.connect(natsBus(options), "a");
  onTestFinished(() => connection.close());
  return connection;
}

/** @returns a function that counts the connections to the lease server so far */
async function connectLeases(store: ConstructorParameters<typeof LeasePeer>[0]): Promise<() => number> {
  let count = 0;
  const open: typeof store.open = (options) =>
    store.open({
      ...options,
      onConnected(server) {
        count += 1;
        options.onConnected(server);
      },
    });
  const peer = new LeasePeer(Object.create(store, { open: { value: open } }), "a");
  onTestFinished(() => peer.close());
  await peer.connected(0);
  return () => count;
}

async function startRedis(): Promise<TcpProxy> {
  return keep(await TcpProxy.start(keep(await RedisServer.start()).port));
}

test("the bus reconnects with TLS files while the thread pool is full", async () => {
  const { options, proxy } = await startTlsNats();
  const connection = await connectBus(options);
  fillThreadPool();
  proxy.cut();
  proxy.heal();
  await eventually(() => connection.epoch === 2);
});

test("the files of NATS_CERT and NATS_CA are read while the thread pool is full", async () => {
  const files = makeCertificates(makeFolder());
  fillThreadPool();
  expect(await tlsOptionsFor({ variables: files }, ["localhost"])).toHaveProperty("secureContext");
});

test("the bus reaches a server that it has not used yet while lookups hang", async () => {
  const server = keep(await NatsServer.start());
  const proxies = [keep(await TcpProxy.start(server.port)), keep(await TcpProxy.start(server.port))];
  const lookups = fakeLookup("127.0.0.1");
  const connection = await connectBus({ servers: proxies.map(({ port }, at) => `n${at}.localhost:${port}`) });
  lookups.moveTo("127.0.0.1");
  proxies.find(({ open }) => open > 0)?.cut();
  await eventually(() => connection.epoch === 2);
});

test("JetStream leases reconnect with TLS files while the thread pool is full", async () => {
  const { options, proxy } = await startTlsNats();
  const connections = await connectLeases(jetstreamLeases({ ...options, replicas: 1 }));
  fillThreadPool();
  proxy.cut();
  proxy.heal();
  await eventually(() => connections() === 2);
});

test("Redis leases reconnect to a host name while the thread pool is full", async () => {
  const proxy = await startRedis();
  const connections = await connectLeases(redisLeases([`redis://localhost:${proxy.port}`]));
  fillThreadPool();
  proxy.cut();
  proxy.heal();
  await eventually(() => connections() === 2);
});

test("Redis objects reconnect to a host name while the thread pool is full", async () => {
  const proxy = await startRedis();
  const address = parseRedisAddress(`redis://localhost:${proxy.port}`);
  if (address === undefined) throw new Error("the address is invalid");
  const access = keep(new OwnConnection(address, undefined));
  const first = await access.commands();
  await access[Symbol.asyncDispose]();
  fillThreadPool();
  expect(await access.commands()).not.toBe(first);
});

test("Redis leases dial a host's new address while the old one stays silent", async () => {
  const proxy = await startRedis();
  const lookups = fakeLookup("127.0.0.2");
  const sockets: Socket[] = [];
  const old = createServer((socket) => sockets.push(socket.on("error", () => undefined).resume()));
  await new Promise<void>((resolve) => old.listen(proxy.port, "127.0.0.2", resolve));
  onTestFinished(() => void old.close());
  const peer = new LeasePeer(redisLeases([`redis://localhost:${proxy.port}`]), "a");
  onTestFinished(() => peer.close());
  await eventually(() => sockets.length === 1);
  const answer = lookups.moveTo("127.0.0.1");
  sockets[0]?.destroy();
  await eventually(() => sockets.length === 2);
  let wasDialedBeside = false;
  sockets[1]?.once("close", () => (wasDialedBeside = proxy.open > 0));
  answer();
  await peer.connected(0);
  await eventually(() => wasDialedBeside);
});

test("a slow lookup delays one attempt briefly, and its result serves a later one", async () => {
  const clock = new VirtualClock();
  const lookups = fakeLookup("127.0.0.2");
  const resolver = new HostResolver(clock, 3_000);
  await resolver.find("localhost");
  const answer = lookups.moveTo("127.0.0.3");
  const onMoved = vi.fn();
  const first = resolver.find("localhost", onMoved);
  clock.advanceBy(100);
  expect([await first, await resolver.find("localhost")]).toMatchObject([
    { addresses: ["127.0.0.2"] },
    { addresses: ["127.0.0.2"] },
  ]);
  answer();
  await eventually(() => onMoved.mock.calls.length === 1);
  lookups.moveTo("127.0.0.4")();
  expect((await resolver.find("localhost")).addresses).toEqual(["127.0.0.4"]);
});
