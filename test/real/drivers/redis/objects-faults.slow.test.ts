import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { Redis } from "ioredis";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import type { ObjectStore } from "../../../../src/features/objects/store.ts";
import { redisObjects } from "../../../../src/redis.ts";
import { idOf, read, recordOf, take } from "../../../contract/objects-store/fixture.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";

const ID = idOf("home");
const LOGGED = "appendonly yes\nappendfsync always";

let servers: RedisServer[];
let warnings: string[];
beforeEach(() => {
  servers = [];
  warnings = [];
  vi.spyOn(process, "emitWarning").mockImplementation((warning) => void warnings.push(String(warning)));
});
afterEach(async () => {
  vi.restoreAllMocks();
  for (const server of servers) await server[Symbol.asyncDispose]();
});

async function start(config = LOGGED): Promise<RedisServer> {
  const server = await RedisServer.start({ config });
  servers.push(server);
  return server;
}

/** Saves increasing numbers, and retries each until it is saved. @returns the last number */
async function countUp(store: ObjectStore, key: string, isOver: () => boolean): Promise<number> {
  const { turn } = await take(store, idOf(key));
  let count = 0;
  while (!isOver()) {
    count += 1;
    await eventually(async () => {
      const result = await store.save(idOf(key), turn, count, recordOf(`${count}`)).catch(() => "unknown");
      if (result === "superseded") throw new Error(`${key} was refused its save ${count}`);
      return result === "saved";
    });
  }
  return count;
}

test("the Redis object store keeps all acknowledged saves across a kill and restart", async () => {
  const server = await start();
  const store = redisObjects(server.url);
  const keys = Array.from({ length: 50 }, (_, index) => `${index}`);
  let isOver = false;
  const counting = Promise.all(keys.map((key) => countUp(store, key, () => isOver)));
  for (let round = 0; round < 3; round += 1) {
    const before = await savesOf(server);
    await eventually(async () => (await savesOf(server)) > before + 200);
    await server.kill();
    await server.run();
  }
  isOver = true;
  const counts = await counting;
  expect(await Promise.all(keys.map((key) => read(store, idOf(key))))).toEqual(counts.map(String));
});

async function savesOf(server: RedisServer): Promise<number> {
  return Number(/cmdstat_hset:calls=(\d+)/.exec(String(await server.ask("INFO", "commandstats")))?.[1] ?? 0);
}

test("the Redis object store reuses no fencing token after the server loses its data", async () => {
  const server = await start("appendonly no");
  const store = redisObjects(server.url, { mayLoseStates: true });
  const { turn } = await take(store, ID);
  await server.kill();
  await server.run();
  const next = await eventuallyTake(store);
  expect(next).toBeGreaterThan(turn);
  expect(await store.save(ID, turn, 1, recordOf("late"))).toBe("superseded");
  expect(warnings).toEqual([]);
});

test("the Redis object store refuses a server without a log, until it has one", async () => {
  const server = await start("appendonly no");
  await server.ask("ACL", "SETUSER", "hosted", "on", ">password", "~*", "+@all", "-config");
  const store = redisObjects(`redis://hosted:password@127.0.0.1:${server.port}`);
  await expect(take(store, ID)).rejects.toThrow(/CONFIG SET appendonly yes.*mayLoseStates/);
  await server.ask("CONFIG", "SET", "appendonly", "yes");
  await take(store, ID);
});

async function eventuallyTake(store: ObjectStore, id = ID): Promise<bigint> {
  let turn: bigint | undefined;
  await eventually(async () => {
    turn = await take(store, id).then(
      (claimed) => claimed.turn,
      () => undefined,
    );
    return turn !== undefined;
  });
  return turn ?? 0n;
}

test("the Redis object store's error names an unreachable server and the reason", async () => {
  const server = await start();
  await server.kill();
  const store = redisObjects(`redis://:secret@127.0.0.1:${server.port}`);
  const failing = store.claim(ID, undefined);
  await expect(failing).rejects.toThrow(
    `Cannot connect to Redis 127.0.0.1:${server.port}: connect ECONNREFUSED`,
  );
});

test("a Redis server that is out of memory refuses saves, but allows object takeover, reads and deletes", async () => {
  const server = await start();
  const store = redisObjects(server.url);
  const { turn } = await take(store, ID);
  await store.save(ID, turn, 1, recordOf("kept", 5));
  await server.ask("CONFIG", "SET", "maxmemory", "1mb");
  const failing = store.save(ID, turn, 2, recordOf("new"));
  await expect(failing).rejects.toThrow(/It is full: no new states can be saved\. Raise `maxmemory`/);
  await expect(store.claim(idOf("new"), undefined)).rejects.toThrow("It is full");
  const later = await take(store, ID);
  expect(Buffer.from(later.record?.state ?? []).toString()).toBe("kept");
  expect(await store.save(ID, later.turn, 1, undefined)).toBe("saved");
  expect(await store.due("list", 7, 10, 10)).toEqual([]);
});

test("the Redis object store reports a server that became a replica, and resumes when it is promoted", async () => {
  const [server, other] = [await start(), await start()];
  const store = redisObjects(server.url);
  const { turn } = await take(store, ID);
  await server.ask("REPLICAOF", "127.0.0.1", `${other.port}`);
  await expect(store.save(ID, turn, 1, recordOf("x"))).rejects.toThrow("It is a replica");
  await server.ask("REPLICAOF", "NO", "ONE");
  await eventuallyTake(store);
});

function newClient(options: object): Redis {
  const client = new Redis({ host: "127.0.0.1", ...options }).on("error", () => undefined);
  onTestFinished(() => client.disconnect());
  return client;
}

test.each([
  ["URL", "READONLY", "yes"],
  ["URL", "MASTERDOWN", "no"],
  ["client", "READONLY", "yes"],
  ["client", "MASTERDOWN", "no"],
])(
  "a Redis store with a %s follows its address to the new primary after %s",
  async (kind, code, isStaleServed) => {
    const [former, next] = [
      await start(`${LOGGED}\nreplica-serve-stale-data ${isStaleServed}`),
      await start(),
    ];
    await using address = await TcpProxy.start(former.port);
    const { port } = address;
    await using store = redisObjects(kind === "URL" ? `redis://127.0.0.1:${port}` : newClient({ port }));
    await take(store, ID);
    await former.ask("REPLICAOF", "127.0.0.1", `${await freePort()}`);
    address.redirect(next.port);
    await expect(take(store, ID)).rejects.toThrow(code);
    await eventuallyTake(store);
  },
);

test("a Redis save succeeds only when the configured number of replicas has it", async () => {
  const [server, replica] = [await start(), await start()];
  await replica.ask("REPLICAOF", "127.0.0.1", `${server.port}`);
  await eventually(async () => /slave0:.*state=online/.test(String(await server.ask("INFO", "replication"))));
  const store = redisObjects(server.url, { replicas: 1 });
  const { turn } = await take(store, ID);
  const ids = Array.from({ length: 100 }, (_, index) => idOf(`${index}`));
  await Promise.all(ids.map(async (id) => store.save(id, (await take(store, id)).turn, 1, recordOf("x"))));
  await replica.ask("REPLICAOF", "NO", "ONE");
  const failing = store.save(ID, turn, 1, recordOf("x"));
  await expect(failing).rejects.toThrow("Only 0 of 1 Redis replicas had the state after 2000 ms.");
  const moved = redisObjects(replica.url);
  expect(await Promise.all(ids.map((id) => read(moved, id)))).toEqual(ids.map(() => "x"));
});

test("the Redis object store refuses a server that may evict states", async () => {
  const server = await start(`${LOGGED}\nmaxmemory-policy allkeys-lru`);
  const store = redisObjects(server.url);
  await expect(store.claim(ID, undefined)).rejects.toThrow("its maxmemory-policy is allkeys-lru");
  await server.ask("CONFIG", "SET", "maxmemory-policy", "noeviction");
  await eventuallyTake(store);
});

test("Redis keys of objects that have no saved state expire", async () => {
  const server = await start();
  const store = redisObjects(server.url);
  const { turn } = await take(store, ID);
  const key = 'rollcall:objects:{default/list}:state:"home"';
  const expiresInMs = async () => Number(await server.ask("PTTL", key));
  expect(await expiresInMs()).toBeGreaterThan(1_000);
  await store.save(ID, turn, 1, recordOf("x"));
  expect(await expiresInMs()).toBe(-1);
  await store.save(ID, turn, 2, undefined);
  expect(await expiresInMs()).toBeGreaterThan(1_000);
  await store.save(ID, turn, 3, recordOf("x"));
  await take(store, ID);
  expect(await expiresInMs()).toBe(-1);
});

test("the documented Redis permissions are sufficient for the object store", async () => {
  const server = await start();
  const [, given = ""] =
    /ACL SETUSER objects on >password ([^`]*)```/.exec(readFileSync("docs/redis.md", "utf8")) ?? [];
  await server.ask("ACL", "SETUSER", "objects", "on", ">password", ...given.trim().split(/\s+/));
  const store = redisObjects(`redis://objects:password@127.0.0.1:${server.port}/1`);
  const { turn } = await take(store, ID);
  expect(await store.save(ID, turn, 1, recordOf("x", 5))).toBe("saved");
  expect(await store.due("list", 7, 6, 1)).toHaveLength(1);
  expect(await store.save(ID, turn, 2, undefined)).toBe("saved");
  expect(String(await server.ask("ACL", "LOG"))).toBe("");
  const waiting = redisObjects(`redis://objects:password@127.0.0.1:${server.port}`, { replicas: 1 });
  await expect(waiting.claim(ID, undefined)).rejects.toThrow("Only 0 of 1");
});

test("the Redis object store works without permission for the INFO command", async () => {
  const server = await start();
  await server.ask("ACL", "SETUSER", "objects", "on", ">password", "~*", "+@all", "-info");
  const store = redisObjects(`redis://objects:password@127.0.0.1:${server.port}`);
  expect(await store.save(ID, (await take(store, ID)).turn, 1, recordOf("x"))).toBe("saved");
  expect(warnings).toEqual([expect.stringContaining("INFO does not show its settings")]);
  await expect(redisObjects(`${server.url}/99`).claim(ID, undefined)).rejects.toThrow("cannot be used");
});

test("a disposed Redis object store closes its connection", async () => {
  const server = await start();
  const isConnected = async () => String(await server.ask("CLIENT", "LIST")).includes("rollcall-objects");
  const store = redisObjects(server.url);
  await take(store, ID);
  expect(await isConnected()).toBe(true);
  await store[Symbol.asyncDispose]();
  await eventually(async () => !(await isConnected()));
});

test("listing objects in Redis rejects a forged page cursor, or one from another server", async () => {
  const store = redisObjects((await start()).url);
  const ids = Array.from({ length: 50 }, (_, index) => idOf(`${index}`));
  await Promise.all(ids.map(async (id) => store.save(id, (await take(store, id)).turn, 1, recordOf("x"))));
  const { next = "" } = (await store.list?.("list", { prefix: "", limit: 2 })) ?? {};
  const other = redisObjects((await start()).url);
  const list = (after: string) => other.list?.("list", { prefix: "", limit: 10, after });
  await expect(list(next)).rejects.toThrow("Redis has restarted or failed over");
  await expect(list("made up")).rejects.toThrow("not from a listing of this store");
});

test("an unclosed Redis object store does not keep the process alive", async () => {
  const server = await start();
  const source = `
    import { redisObjects } from "rollcall/redis";
    const claimed = await redisObjects("${server.url}").claim({ type: "list", key: "a", shard: 1 }, undefined);
    console.log(typeof claimed.turn);
  `;
  const words = ["--input-type=module", "--eval", source];
  const { stdout } = await promisify(execFile)(process.execPath, words, { timeout: 60_000 });
  expect(stdout).toBe("bigint\n");
});
