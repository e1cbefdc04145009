import { Cluster, Redis, type RedisOptions } from "ioredis";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import type { ObjectStore } from "../../../../src/features/objects/store.ts";
import { withDeadline } from "../../../../src/features/objects/stores/request.ts";
import { type RedisClient, redisObjects } from "../../../../src/redis.ts";
import { idOf, read, recordOf, saveWithin, take } from "../../../contract/objects-store/fixture.ts";
import { eventually, pause } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";

const ID = idOf("home");
const CLUSTER_KEY = 'rollcall:objects:{default/list}:state:"home"';

let server: RedisServer;
/** A Redis Cluster. The first has only the slot of the objects, so a command without a key misses it. */
let source: RedisServer;
let target: RedisServer;
beforeAll(async () => {
  const busPorts = [await freePort(), await freePort()];
  const member = (port: number | undefined) =>
    RedisServer.start({
      config: `appendonly yes\nappendfsync always\ncluster-enabled yes\ncluster-announce-ip 127.0.0.1\ncluster-port ${port}`,
    });
  [server, source, target] = await Promise.all([
    RedisServer.forObjects(),
    member(busPorts[0]),
    member(busPorts[1]),
  ]);
  const slot = Number(await source.ask("CLUSTER", "KEYSLOT", CLUSTER_KEY));
  await source.ask("CLUSTER", "ADDSLOTS", `${slot}`);
  await target.ask("CLUSTER", "ADDSLOTSRANGE", "0", `${slot - 1}`, `${slot + 1}`, "16383");
  await source.ask("CLUSTER", "MEET", "127.0.0.1", `${target.port}`, `${busPorts[1]}`);
});
afterAll(() => Promise.all([server, source, target].map((one) => one[Symbol.asyncDispose]())));

let tests = 0;
function open(to: string | RedisClient): ObjectStore & AsyncDisposable {
  tests += 1;
  return redisObjects(to, { namespace: `test-${tests}` });
}

const keyOfId = (): string => `rollcall:objects:{test-${tests}/list}:state:"home"`;

function newClient(port: number, options: object = {}): Redis {
  const client = new Redis({ host: "127.0.0.1", port, ...options }).on("error", () => undefined);
  onTestFinished(() => client.disconnect());
  return client;
}

async function newCluster(): Promise<Cluster> {
  for (const one of [source, target])
    await eventually(async () => String(await one.ask("CLUSTER", "INFO")).includes("cluster_state:ok"));
  const cluster = new Cluster([{ host: "127.0.0.1", port: source.port }]);
  onTestFinished(() => cluster.disconnect());
  return cluster;
}

async function newProxy(): Promise<TcpProxy> {
  const proxy = await TcpProxy.start(server.port);
  onTestFinished(() => proxy[Symbol.asyncDispose]());
  return proxy;
}

async function setPolicy(on: RedisServer, policy: string): Promise<void> {
  await on.ask("CONFIG", "SET", "maxmemory-policy", policy);
  onTestFinished(async () => void (await on.ask("CONFIG", "SET", "maxmemory-policy", "noeviction")));
}

test.each<RedisOptions>([
  { stringNumbers: true },
  { stringNumbers: true, protocol: 2 },
  { replyMapping: "resp3" },
  { replyMapping: "resp3", stringNumbers: true },
])("the Redis client options %o do not change the object store's results", async (options) => {
  const store = open(newClient(server.port, options));
  const { turn } = await take(store, ID, 5n);
  const record = { version: 2, alarmMs: 7.5, state: new Uint8Array([0, 255, 128]) };
  expect(await store.save(ID, turn, 1, record)).toBe("saved");
  expect(await store.claim(ID, 4n)).toBe("superseded");
  expect((await take(store, ID)).record).toEqual(record);
  expect(await store.save(ID, turn, 2, record)).toBe("superseded");
  expect(await store.due("list", 7, 8, 10)).toEqual([{ key: "home", atMs: 7.5 }]);
  expect(await store.dueShards?.("list", 8)).toEqual([7]);
});

test.each([
  ["HDEL", "about"],
  ["HDEL", "state"],
  ["HSET", "about", "nonsense"],
])(
  'the Redis store reports corruption after another program runs %s on the field "%s" of a saved object',
  async (command, ...args) => {
    const store = open(server.url);
    await store.save(ID, (await take(store, ID)).turn, 1, recordOf("x"));
    await server.ask(command, keyOfId(), ...args);
    await expect(store.claim(ID, undefined)).rejects.toThrow(`${keyOfId()} does not hold a valid object`);
  },
);

test.each(["URL", "client"])(
  "the Redis object store can save again after its connection hangs (created from a %s)",
  async (kind) => {
    const proxy = await newProxy();
    const store = open(kind === "URL" ? `redis://127.0.0.1:${proxy.port}` : newClient(proxy.port));
    const { turn } = await take(store, ID);
    proxy.stallOpen();
    await expect(saveWithin(100, store, ID, turn)).rejects.toThrow("did not answer within 100 ms");
    await eventually(async () => (await saveWithin(100, store, ID, turn).catch(() => undefined)) === "saved");
  },
);

test("the Redis store does not resend a save through a default client", async () => {
  const proxy = await newProxy();
  const store = open(newClient(proxy.port));
  const { turn } = await take(store, ID);
  await store.save(ID, turn, 1, recordOf("first"));
  proxy.stallOpen();
  const saving = store.save(ID, turn, 2, recordOf("second"));
  const failed = expect(saving).rejects.toThrow("The connection to Redis (of the given client) failed");
  await server.ask("CLIENT", "KILL", "TYPE", "normal");
  proxy.heal();
  await failed;
});

test("the Redis store uses the database that its client has selected", async () => {
  const client = newClient(server.port);
  await client.select(3);
  await take(open(client), ID);
  expect(await client.exists(keyOfId())).toBe(1);
});

test("the Redis store says why the duplicate of its client cannot connect", async () => {
  await expect(take(open(newClient(await freePort())), ID)).rejects.toThrow("ECONNREFUSED");
});

test("loading a state from Redis continues past its deadline while data is still arriving", async () => {
  const proxy = await newProxy();
  const store = open(`redis://127.0.0.1:${proxy.port}`);
  await store.save(ID, (await take(store, ID)).turn, 1, { version: 1, state: new Uint8Array(2 ** 20) });
  proxy.slowDown(90);
  const claimed = await withDeadline(1_000, (request) => store.claim(ID, undefined, request));
  expect(claimed).toHaveProperty("record.state.length", 2 ** 20);
});

test("a large Redis save still completes when a small request queued behind it on the same connection times out", async () => {
  const proxy = await newProxy();
  const store = open(`redis://127.0.0.1:${proxy.port}`);
  const { turn } = await take(store, ID);
  proxy.stallOpen();
  const saving = store.save(ID, turn, 1, { version: 1, state: new Uint8Array(2 ** 20) });
  await expect(saveWithin(50, store, idOf("other"), turn)).rejects.toThrow("did not answer");
  await pause(700);
  proxy.heal();
  expect(await saving).toBe("saved");
  expect(proxy.connections).toBe(1);
});

test("the object store detects a changed Redis eviction policy while running", async () => {
  const client = newClient(server.port);
  const [own, given] = [open(server.url), open(client)];
  await Promise.all([take(own, ID), take(given, ID)]);
  await setPolicy(server, "allkeys-lru");
  await given[Symbol.asyncDispose]();
  await expect(take(given, ID)).rejects.toThrow("allkeys-lru");
  await eventually(async () => String(await read(own, ID).catch(String)).includes("allkeys-lru"));
});

test("the Redis object store accepts the volatile-lru eviction policy, with a warning", async () => {
  const warn = vi.spyOn(process, "emitWarning").mockImplementation(() => undefined);
  onTestFinished(() => warn.mockRestore());
  await setPolicy(server, "volatile-lru");
  await take(open(server.url), ID);
  expect(String(warn.mock.calls)).toContain("Its maxmemory-policy is volatile-lru");
});

test("the object store checks the settings of the Redis Cluster node that holds its data", async () => {
  const cluster = await newCluster();
  await setPolicy(source, "allkeys-lru");
  await expect(take(redisObjects(cluster), ID)).rejects.toThrow("allkeys-lru");
});

/** A lazy client whose only seed is a proxy, and a store that has used it and has closed its idle connections. */
async function useThroughSeed(behind: RedisServer) {
  const seed = await TcpProxy.start(behind.port);
  onTestFinished(() => seed[Symbol.asyncDispose]());
  const cluster = new Cluster([{ host: "127.0.0.1", port: seed.port }], { lazyConnect: true });
  const store = open(cluster);
  await eventually(() => take(store, ID).then(Boolean, () => false));
  await store[Symbol.asyncDispose]();
  return { seed, store };
}

test("a lazy Redis Cluster client outlives its seed, and its idle connections still close", async () => {
  const { seed, store } = await useThroughSeed(source);
  await seed[Symbol.asyncDispose]();
  await take(store, ID);
  await eventually(async () => !String(await target.ask("CLIENT", "LIST")).includes("cmd=eval"));
  await take(store, ID);
});

test("a remembered address of a Redis Cluster is not used once another cluster has it", async () => {
  const config = `appendonly yes\nappendfsync always\ncluster-enabled yes\ncluster-announce-ip 127.0.0.1\ncluster-port ${await freePort()}`;
  await using only = await RedisServer.start({ config });
  await only.ask("CLUSTER", "ADDSLOTSRANGE", "0", "16383");
  const { seed, store } = await useThroughSeed(only);
  await seed[Symbol.asyncDispose]();
  await only.ask("FLUSHALL");
  await only.ask("CLUSTER", "RESET", "HARD");
  await only.ask("CLUSTER", "ADDSLOTSRANGE", "0", "16383");
  await eventually(async () => String(await only.ask("CLUSTER", "INFO")).includes("cluster_state:ok"));
  await expect(take(store, ID)).rejects.toThrow("Cannot connect");
});

test("during a Redis Cluster slot migration, object saves succeed unless they change the object's alarm", async () => {
  const store = redisObjects(await newCluster());
  const { turn } = await take(store, ID);
  await store.save(ID, turn, 1, recordOf("first", 5));
  const slot = String(await source.ask("CLUSTER", "KEYSLOT", CLUSTER_KEY));
  await target.ask("CLUSTER", "SETSLOT", slot, "IMPORTING", String(await source.ask("CLUSTER", "MYID")));
  await source.ask("CLUSTER", "SETSLOT", slot, "MIGRATING", String(await target.ask("CLUSTER", "MYID")));
  for (const place of ["source", "target"]) {
    if (place === "target")
      await source.ask("MIGRATE", "127.0.0.1", `${target.port}`, CLUSTER_KEY, "0", "5000");
    const claimed = await take(store, ID);
    expect(await store.save(ID, claimed.turn, 1, recordOf(place, 5))).toBe("saved");
    for (const alarmMs of [6, undefined])
      await expect(store.save(ID, claimed.turn, 2, recordOf("x", alarmMs))).rejects.toThrow("is migrating");
    expect(await read(store, ID)).toBe(place);
    const fresh = idOf(`new at ${place}`);
    expect(await store.save(fresh, (await take(store, fresh)).turn, 1, recordOf("new"))).toBe("saved");
    expect(await store.dueShards?.("list", 10)).toContain(7);
    expect(await store.due("list", 7, 10, 10)).toEqual([{ key: "home", atMs: 5 }]);
  }
});

test("keyPrefix fails an object whose only state lacks the prefix", async () => {
  const options = { namespace: "key-prefix" };
  const client = newClient(server.port, { keyPrefix: "shop:" });
  const [plain, prefixed] = [redisObjects(server.url, options), redisObjects(client, options)];
  const other = idOf("other");
  await take(plain, other);
  await prefixed.save(other, (await take(prefixed, other)).turn, 1, recordOf("prefixed"));
  expect(await client.hget('rollcall:objects:{key-prefix/list}:state:"other"', "state")).toBe("prefixed");

  await plain.save(ID, (await take(plain, ID)).turn, 1, recordOf("plain"));
  await expect(take(prefixed, ID)).rejects.toThrow("pass a client without keyPrefix");
  await expect(prefixed.read?.(ID)).rejects.toThrow("pass a client without keyPrefix");
  expect([await read(plain, ID), await read(prefixed, other)]).toEqual(["plain", "prefixed"]);
});

test("keyPrefix works for an account that may use only the prefixed keys", async () => {
  await server.ask("ACL", "SETUSER", "shop", "on", ">password", "~shop:*", "+@all");
  const store = open(newClient(server.port, { keyPrefix: "shop:", username: "shop", password: "password" }));
  expect((await take(store, ID)).record).toBeUndefined();
});
