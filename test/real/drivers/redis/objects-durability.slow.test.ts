import { Cluster } from "ioredis";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { parseInfo } from "../../../../src/drivers/redis/client/info.ts";
import { redisObjects } from "../../../../src/redis.ts";
import { idOf, read, recordOf, take } from "../../../contract/objects-store/fixture.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";

const ID = idOf("home");
const KEY = 'rollcall:objects:{default/list}:state:"home"';
const DURABLE = "appendonly yes\nappendfsync always\nrepl-diskless-sync-delay 0";
const UNCONFIRMED = "has a replica that did not confirm the state";

let warnings: string[];
beforeEach(() => {
  warnings = [];
  vi.spyOn(process, "emitWarning").mockImplementation((warning) => void warnings.push(String(warning)));
});
afterEach(() => void vi.restoreAllMocks());

async function start(config = ""): Promise<RedisServer> {
  const server = await RedisServer.start({ config: `${DURABLE}\n${config}` });
  onTestFinished(() => server[Symbol.asyncDispose]());
  return server;
}

const infoOf = async (server: RedisServer) => String(await server.ask("INFO", "all"));
const until = (server: RedisServer, text: string) =>
  eventually(async () => (await infoOf(server)).includes(text));

async function startReplica(primary: RedisServer): Promise<RedisServer> {
  const replica = await start(`replicaof 127.0.0.1 ${primary.port}`);
  await until(replica, "master_link_status:up");
  await until(primary, "state=online");
  return replica;
}

/** Returns two primaries, of which the first has only the slot of the objects, and a replica of the one with that index. */
async function startCluster(replicated: 0 | 1) {
  const member = async () => {
    const busPort = await freePort();
    const config = `cluster-enabled yes\ncluster-announce-ip 127.0.0.1\ncluster-port ${busPort}`;
    const server = await start(config);
    return { server, busPort, id: String(await server.ask("CLUSTER", "MYID")) };
  };
  const [source, target, replica] = [await member(), await member(), await member()];
  const slot = Number(await source.server.ask("CLUSTER", "KEYSLOT", KEY));
  await source.server.ask("CLUSTER", "ADDSLOTS", `${slot}`);
  await target.server.ask("CLUSTER", "ADDSLOTSRANGE", "0", `${slot - 1}`, `${slot + 1}`, "16383");
  for (const { server, busPort } of [target, replica])
    await source.server.ask("CLUSTER", "MEET", "127.0.0.1", `${server.port}`, `${busPort}`);
  for (const { server } of [source, target, replica])
    await eventually(async () => String(await server.ask("CLUSTER", "INFO")).includes("cluster_state:ok"));
  await replica.server.ask("CLUSTER", "REPLICATE", (replicated === 0 ? source : target).id);
  await until(replica.server, "master_link_status:up");
  const client = new Cluster([{ host: "127.0.0.1", port: source.server.port }]);
  onTestFinished(() => client.disconnect());
  return { client, replica: replica.server, slot: `${slot}`, source, target };
}

test.each([
  ["appendfsync", "everysec", "always"],
  ["appendfsync", "no", "always"],
  ["no-appendfsync-on-rewrite", "yes", "no"],
])("the Redis object store refuses %s %s before it writes", async (name, value, safe) => {
  const server = await start(`${name} ${value}`);
  const store = redisObjects(server.url);
  await expect(take(store, ID)).rejects.toThrow(`CONFIG SET ${name} ${safe}`);
  expect(await server.ask("DBSIZE")).toBe(0);
  await take(redisObjects(server.url, { mayLoseStates: true }), ID);
  await server.ask("CONFIG", "SET", name, safe);
  await take(store, ID);
  expect(warnings).toEqual([]);
});

test.each([
  ["renames CONFIG", 'rename-command CONFIG ""'],
  ["forbids CONFIG", "user default on nopass ~* +@all -config"],
])("a Redis server that %s keeps objects, and has logged each confirmed save", async (_how, config) => {
  const server = await start(`appendfsync everysec\n${config}`);
  const store = redisObjects(server.url);
  await store.save(ID, (await take(store, ID)).turn, 1, recordOf("kept"));
  const version = parseInfo(await infoOf(server)).get("redis_version") ?? "";
  const hasWaitAof = Number.parseFloat(version) >= 7.2;
  expect(warnings).toEqual(hasWaitAof ? [] : [expect.stringContaining("+config|get")]);
  expect((await infoOf(server)).includes("cmdstat_waitaof:calls=2")).toBe(hasWaitAof);
  await server.kill();
  await server.run();
  expect(await read(redisObjects(server.url), ID)).toBe("kept");
});

test("a hung Redis replica fails claims, saves and deletions, until it is gone", async () => {
  const primary = await start();
  const store = redisObjects(primary.url);
  const { turn } = await take(store, ID);
  const replica = await startReplica(primary);
  await replica.freeze();
  const writes = [
    store.claim(idOf("other"), undefined),
    store.save(ID, turn, 1, recordOf("x")),
    store.save(ID, turn, 2, undefined),
  ];
  await Promise.all(writes.map((write) => expect(write).rejects.toThrow(UNCONFIRMED)));
  await take(redisObjects(primary.url, { mayLoseStates: true }), idOf("other"));
  await replica.kill();
  expect(await store.save(ID, turn, 3, recordOf("alone"))).toBe("saved");
});

test("concurrent Redis saves share their waits, and are on the replica when confirmed", async () => {
  const primary = await start();
  const replica = await startReplica(primary);
  const store = redisObjects(primary.url);
  const ids = Array.from({ length: 200 }, (_, index) => idOf(`${index}`));
  await Promise.all(ids.map(async (id) => store.save(id, (await take(store, id)).turn, 1, recordOf("x"))));
  expect(Number(/cmdstat_wait:calls=(\d+)/.exec(await infoOf(primary))?.[1])).toBeLessThan(ids.length / 2);
  await primary.kill();
  await replica.ask("REPLICAOF", "NO", "ONE");
  const promoted = redisObjects(replica.url);
  expect(await Promise.all(ids.map((id) => read(promoted, id)))).toEqual(ids.map(() => "x"));
});

test("a Redis replica that waits for its first copy does not hold up saves", async () => {
  const primary = await start("repl-diskless-sync yes\nrepl-diskless-sync-delay 600");
  await start(`replicaof 127.0.0.1 ${primary.port}`);
  await until(primary, "state=wait_bgsave");
  await take(redisObjects(primary.url), ID);
  expect(await infoOf(primary)).not.toContain("cmdstat_wait:");
});

test("a Redis replica that is loading its first copy does not stop saves", async () => {
  const primary = await start("rdbcompression no");
  await primary.ask("EVAL", "for key = 1, 2000 do redis.call('SET', key, string.rep('x', 1024)) end", "0");
  const slowly = "key-load-delay 50000\nloading-process-events-interval-bytes 1024";
  const replica = await start(slowly);
  await replica.ask("REPLICAOF", "127.0.0.1", `${primary.port}`);
  await until(primary, "state=online");
  const store = redisObjects(primary.url);
  await eventually(async () => typeof (await take(store, ID).catch(String)) === "object");
  expect(await infoOf(primary)).toContain("state=online,offset=0,");
});

test("in a Redis Cluster, the settings and the replica of the objects' server count", async () => {
  const { client, replica, source } = await startCluster(0);
  await source.server.ask("CONFIG", "SET", "appendfsync", "everysec");
  const store = redisObjects(client);
  await expect(take(store, ID)).rejects.toThrow("appendfsync everysec");
  await source.server.ask("CONFIG", "SET", "appendfsync", "always");
  await take(redisObjects(client, { replicas: 1 }), ID);
  const { turn } = await take(store, ID);
  await replica.freeze();
  await expect(store.save(ID, turn, 1, recordOf("x"))).rejects.toThrow(UNCONFIRMED);
  replica.signal("SIGCONT");
  expect(await store.save(ID, turn, 1, recordOf("x"))).toBe("saved");
});

test("while a Redis Cluster slot migrates, a write waits for the replica of the server that took it", async () => {
  const { client, replica, slot, source, target } = await startCluster(1);
  const store = redisObjects(client);
  const { turn } = await take(store, ID);
  await target.server.ask("CLUSTER", "SETSLOT", slot, "IMPORTING", source.id);
  await source.server.ask("CLUSTER", "SETSLOT", slot, "MIGRATING", target.id);
  await replica.freeze();
  expect(await store.save(ID, turn, 1, recordOf("at the source"))).toBe("saved");
  await expect(take(store, idOf("at the target"))).rejects.toThrow(UNCONFIRMED);
  replica.signal("SIGCONT");
});
