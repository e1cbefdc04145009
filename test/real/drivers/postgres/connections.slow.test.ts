import { execFile, execFileSync } from "node:child_process";
import { closeSync, openSync, read as readFile, writeSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { Pool, type PoolConfig } from "pg";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { Connections } from "../../../../src/drivers/postgres/connections.ts";
import { withDeadline } from "../../../../src/features/objects/stores/request.ts";
import { postgresLeases, postgresObjects } from "../../../../src/postgres.ts";
import { idOf } from "../../../contract/objects-store/fixture.ts";
import { programOf } from "../../../programs/program.ts";
import { eventually, pause } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";

const A = idOf("a");
/** With this, a login may at first be silent for 1.5 s. */
const BRIEF = { ttlMs: 2_000 };

let server: PostgresServer;
/** Logs in with SCRAM. */
let shopUrl: string;

beforeAll(async () => {
  server = await PostgresServer.start("password_encryption = 'scram-sha-256'");
  await server.ask("CREATE ROLE shop LOGIN SUPERUSER PASSWORD 'secret'");
  const rules = "host all shop 127.0.0.1/32 scram-sha-256\nhost all all 127.0.0.1/32 trust\n";
  await writeFile(join(server.directory, "data", "pg_hba.conf"), rules);
  await server.stop();
  await server.run();
  shopUrl = server.url.replace("rollcall@", "shop:secret@");
});
afterAll(() => server[Symbol.asyncDispose]());

function newPool(options: PoolConfig): Pool {
  const pool = new Pool(options);
  onTestFinished(() => pool.end());
  return pool;
}

function peerOf(source: Pool | string): LeasePeer {
  const peer = new LeasePeer(postgresLeases(source, BRIEF), "peer");
  onTestFinished(() => peer.close());
  return peer;
}

async function stalledProxy(): Promise<{ proxy: TcpProxy; url: string }> {
  const proxy = await TcpProxy.start(server.port);
  onTestFinished(() => proxy[Symbol.asyncDispose]());
  proxy.stall();
  return { proxy, url: server.url.replace(`:${server.port}`, `:${proxy.port}`) };
}

/** Blocks each turn of the event loop, until the test ends. */
function blockEventLoop(jobMs: number): void {
  const job = (): void => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, jobMs);
    next = setImmediate(job);
  };
  let next = setImmediate(job);
  onTestFinished(() => clearImmediate(next));
}

/** Keeps reads from a pipe in the thread pool, so that each other job waits this long, until the test ends. */
function fillThreadPool(waitMs: number): void {
  const path = join(server.directory, "pipe");
  execFileSync("mkfifo", [path]);
  const pipe = openSync(path, "r+");
  let isFilling = true;
  const loops = Array.from({ length: 24 }, async () => {
    while (isFilling) await promisify(readFile)(pipe, Buffer.alloc(1), 0, 1, null);
  });
  const timer = setInterval(() => writeSync(pipe, "."), waitMs / 20);
  onTestFinished(async () => {
    isFilling = false;
    clearInterval(timer);
    writeSync(pipe, Buffer.alloc(loops.length));
    await Promise.all(loops);
    closeSync(pipe);
  });
}

test.each([
  ["event loop", blockEventLoop],
  ["thread pool", fillThreadPool],
])("leases and the store log in at the first attempt beside a busy %s", async (_, keepBusy) => {
  const pool = newPool({ connectionString: shopUrl, connectionTimeoutMillis: 1_000, maxUses: 1 });
  const store = postgresObjects(pool);
  await store.claim(A, undefined);
  keepBusy(300);
  const peer = peerOf(pool);
  // The deadline is shorter than the login.
  await withDeadline(1_500, (request) => store.claim(idOf("b"), undefined, request));
  await peer.connected(0);
  expect(peer.warnings).toEqual([]);
});

test("a silent login is given up in time to renew a lease", async () => {
  const { proxy, url } = await stalledProxy();
  const peer = peerOf(url);
  await eventually(() => proxy.connections === 1);
  proxy.acceptNew();
  await peer.connected(0);
  expect(peer.warnings).toEqual([expect.stringContaining("has not answered the login within 1500 ms")]);
});

test("leases connect although each login is silent for longer than the first timeout", async () => {
  const password = () => pause(2_200).then(() => "secret");
  const settings = { host: "127.0.0.1", port: server.port, user: "shop", database: "postgres", password };
  await peerOf(newPool(settings)).connected(0);
});

test("a node that stops ends its login", async () => {
  const { proxy, url } = await stalledProxy();
  let logins = 0;
  const pool = newPool({ connectionString: url }).on("connect", () => (logins += 1));
  const peer = peerOf(pool);
  await eventually(() => proxy.connections === 1);
  await peer.close();
  proxy.heal();
  await eventually(() => proxy.open === 0);
  expect(logins).toBe(0);
});

test("the store does not log in for requests that have timed out", async () => {
  const { proxy, url } = await stalledProxy();
  const pool = newPool({ connectionString: url, max: 1 });
  const connections = new Connections(pool);
  const query = (timeoutMs: number) =>
    withDeadline(timeoutMs, (request) => connections.query({ text: "SELECT 1" }, request));
  await Promise.allSettled([query(200), query(200), query(200)]);
  await eventually(() => proxy.connections === 1);
  proxy.cut();
  proxy.heal();
  await pause(300);
  expect(proxy.connections).toBe(1);
  await query(60_000);
});

test("nodes share one listener on the program's pool, and the last one removes it", async () => {
  const pool = newPool({ connectionString: server.url });
  const peers = [peerOf(pool), peerOf(pool), peerOf(pool)];
  for (const peer of peers) {
    await peer.connected(0);
    expect(pool.listenerCount("error")).toBe(1);
    await peer.close();
  }
  expect(pool.eventNames()).toEqual([]);
});

test("the lease connection outlasts the pool's limits on idle time, uses and age", async () => {
  let logins = 0;
  const limits = { idleTimeoutMillis: 1, maxUses: 1, maxLifetimeSeconds: 0.001 };
  const peer = peerOf(
    newPool({ connectionString: server.url, ...limits }).on("connect", () => (logins += 1)),
  );
  await peer.askWithRetry(0, { kind: "status" });
  await pause(100);
  await peer.askWithRetry(0, { kind: "status" });
  expect(logins).toBe(1);
});

test("a program that ends its pool and then stops its node exits by itself", async () => {
  await using fresh = await PostgresServer.start();
  const program = programOf(new URL("leases-program.ts", import.meta.url));
  const words = [program, fresh.url, `${await freePort()}`, "pool"];
  expect((await promisify(execFile)(process.execPath, words)).stdout).toContain("locked");
});
