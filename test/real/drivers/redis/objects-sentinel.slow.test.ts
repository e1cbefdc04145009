import { execFile } from "node:child_process";
import { readFileSync } from "node:fs";
import { promisify } from "node:util";
import { Redis, SentinelConnector } from "ioredis";
import { expect, onTestFinished, test } from "vitest";
import type { ObjectStore } from "../../../../src/features/objects/store.ts";
import { redisObjects } from "../../../../src/redis.ts";
import { idOf, read, recordOf, take } from "../../../contract/objects-store/fixture.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";
import { placeFor } from "../../../support/servers/server-process.ts";

const ID = idOf("home");
const DURABLE = "appendonly yes\nappendfsync always\nrepl-diskless-sync-delay 0";

async function start(config = ""): Promise<RedisServer> {
  const server = await RedisServer.start({ config: `${DURABLE}\n${config}` });
  onTestFinished(() => server[Symbol.asyncDispose]());
  return server;
}

class Sentinel extends RedisServer {
  static async of(primary: RedisServer): Promise<Sentinel> {
    const sentinel = new Sentinel(await placeFor("sentinel"), undefined);
    onTestFinished(() => sentinel[Symbol.asyncDispose]());
    return sentinel.begin(`sentinel monitor main 127.0.0.1 ${primary.port} 1`);
  }

  async failOver(): Promise<void> {
    await eventually(async () => (await this.ask("SENTINEL", "FAILOVER", "main").catch(String)) === "OK");
  }

  isWatched(): Promise<void> {
    return eventually(async () => String(await this.ask("CLIENT", "LIST")).includes(" sub=2 "));
  }

  hasSwitchedTo({ port }: RedisServer): Promise<void> {
    return eventually(async () =>
      String(await this.ask("SENTINEL", "MASTER", "main")).includes(`port,${port},`),
    );
  }

  protected override command(configFile: string): readonly [string, ...string[]] {
    return [...super.command(configFile), "--sentinel"];
  }
}

function clientOf(servers: readonly { port: number }[], options = {}): Redis {
  const sentinels = servers.map(({ port }) => ({ host: "127.0.0.1", port }));
  const client = new Redis({ sentinels, name: "main", ...options }).on("error", () => undefined);
  onTestFinished(() => client.disconnect());
  return client;
}

/** Sentinel promotes only `next`. */
async function startServers(replicas: number) {
  const former = await start();
  const next = await start(`replicaof 127.0.0.1 ${former.port}`);
  if (replicas === 2) await start(`replicaof 127.0.0.1 ${former.port}\nreplica-priority 0`);
  await eventually(async () => (await former.ask("WAIT", `${replicas}`, "100")) === replicas);
  return { former, next };
}

const shows = async (server: RedisServer, text: string) =>
  String(await server.ask("INFO").catch(String)).includes(text);

async function saveAtLast(store: ObjectStore, turn: bigint): Promise<void> {
  await eventually(async () => (await store.save(ID, turn, 1, recordOf("x")).catch(String)) === "saved");
}

test.each([
  [1, "an open"],
  [1, "a new"],
  [2, "an open"],
  [2, "a new"],
])("a planned Sentinel failover with %i replicas loses no save on %s connection", async (replicas, kind) => {
  const { former, next } = await startServers(replicas);
  // The client asks the first one for the primary, which does not know of the failover.
  const [first, leader] = [await Sentinel.of(former), await Sentinel.of(former)];
  const client = clientOf([first, leader]);
  await using earlier = redisObjects(client, { replicas });
  await using store = redisObjects(client);
  const { turn } = await take(earlier, ID);
  if (kind === "an open") await take(store, idOf("other"));
  await leader.failOver();
  await eventually(() => shows(next, "role:master"));
  await saveAtLast(store, turn);
  expect(await read(redisObjects(next.url), ID)).toBe("x");
});

test("a Redis store notices a failover by a sentinel that has restarted", async () => {
  const { former, next } = await startServers(2);
  const sentinel = await Sentinel.of(former);
  await using store = redisObjects(clientOf([sentinel]), { replicas: 1 });
  const { turn } = await take(store, ID);
  await sentinel.kill();
  await sentinel.run();
  await sentinel.isWatched();
  await sentinel.failOver();
  await eventually(() => shows(next, "role:master"));
  await saveAtLast(store, turn);
  expect(await read(redisObjects(next.url), ID)).toBe("x");
});

test("a Redis store asks the sentinel with the latest configuration for the primary", async () => {
  const { former, next } = await startServers(1);
  const [outdated, leader] = [await Sentinel.of(await start()), await Sentinel.of(former)];
  await leader.failOver();
  await leader.hasSwitchedTo(next);
  await using store = redisObjects(clientOf([outdated, leader]));
  await saveAtLast(store, (await take(store, ID)).turn);
  expect(await read(redisObjects(next.url), ID)).toBe("x");
});

test("a Redis store also watches the sentinels that it discovers", async () => {
  const { former, next } = await startServers(2);
  const [seed, leader] = [await Sentinel.of(former), await Sentinel.of(former)];
  const knowsLeader = async () => String(await seed.ask("SENTINEL", "SENTINELS", "main"));
  await eventually(async () => (await knowsLeader()).includes(",flags,sentinel,"));
  const { turn } = await take(redisObjects(former.url, { replicas: 2 }), ID);
  await using store = redisObjects(clientOf([seed], { lazyConnect: true }));
  await leader.failOver();
  await eventually(() => shows(next, "role:master"));
  await saveAtLast(store, turn);
  expect(await read(redisObjects(next.url), ID)).toBe("x");
});

test("a Redis store watches a sentinel that is added later", async () => {
  const { former, next } = await startServers(2);
  const seed = await Sentinel.of(former);
  await using store = redisObjects(clientOf([seed]), { replicas: 1 });
  const { turn } = await take(store, ID);
  const added = await Sentinel.of(former);
  await added.isWatched();
  await added.failOver();
  await eventually(() => shows(next, "role:master"));
  await saveAtLast(store, turn);
  expect(await read(redisObjects(next.url), ID)).toBe("x");
});

test("a Redis store forgets a discovered sentinel that has gone, whose address another deployment may get", async () => {
  const primary = await start();
  const [seed, gone] = [await Sentinel.of(primary), await Sentinel.of(primary)];
  await using store = redisObjects(clientOf([seed]));
  await take(store, ID);
  await gone.isWatched();
  await gone.kill();
  await eventually(async () =>
    String(await seed.ask("SENTINEL", "SENTINELS", "main")).includes("disconnected"),
  );
  await store[Symbol.asyncDispose]();
  await take(store, ID);
  await store[Symbol.asyncDispose]();
  const foreign = await start();
  await gone.configure(`sentinel monitor main 127.0.0.1 ${foreign.port} 1\nsentinel config-epoch main 9`);
  await seed.ask("SENTINEL", "RESET", "main");
  await gone.run();
  await take(store, ID);
  expect(await foreign.ask("DBSIZE")).toBe(0);
});

test("a Redis store works with a custom Sentinel connector", async () => {
  class Custom extends SentinelConnector {}
  const sentinel = await Sentinel.of(await start());
  await using store = redisObjects(clientOf([sentinel], { Connector: Custom }));
  await take(store, ID);
  await sentinel.isWatched();
});

test("a sentinel that hangs or is gone does not stop saves", async () => {
  const primary = await start();
  const [healthy, hung] = [await Sentinel.of(primary), await Sentinel.of(primary)];
  await hung.freeze();
  await using store = redisObjects(clientOf([healthy, hung, { port: await freePort() }]));
  expect(await store.save(ID, (await take(store, ID)).turn, 1, recordOf("x"))).toBe("saved");
});

test("the documented permissions are sufficient to watch a sentinel", async () => {
  const [, added = ""] =
    /sentinels have an ACL, allow `([^`]+)`/.exec(readFileSync("docs/redis.md", "utf8")) ?? [];
  const rights = `+hello +client +sentinel|get-master-addr-by-name +sentinel|sentinels ${added}`;
  const sentinel = await Sentinel.of(await start());
  await sentinel.ask("ACL", "SETUSER", "app", "on", ">secret", ...rights.split(" "));
  const login = { sentinelUsername: "app", sentinelPassword: "secret" };
  await using store = redisObjects(clientOf([sentinel], login));
  await take(store, ID);
  await sentinel.isWatched();
  // Only a poll gives an old connection a recent command.
  const hasPolled = /age=([2-9]|\d\d+) idle=[01] .* sub=2 /;
  await eventually(async () => hasPolled.test(String(await sentinel.ask("CLIENT", "LIST"))));
  expect(String(await sentinel.ask("ACL", "LOG"))).toBe("");
});

test("with only the permissions that ioredis needs, a Redis store leaves the primary at the end of a failover", async () => {
  const { former, next } = await startServers(1);
  const sentinel = await Sentinel.of(former);
  const rights = "&+switch-master +subscribe +hello +sentinel|get-master-addr-by-name +sentinel|sentinels";
  await sentinel.ask("ACL", "SETUSER", "app", "on", ">secret", ...rights.split(" "));
  await using store = redisObjects(
    clientOf([sentinel], { sentinelUsername: "app", sentinelPassword: "secret" }),
  );
  const { turn } = await take(store, ID);
  expect(await sentinel.ask("CLIENT", "LIST")).toContain(" sub=1 ");
  await sentinel.failOver();
  await sentinel.hasSwitchedTo(next);
  await saveAtLast(store, turn);
  expect(await read(redisObjects(next.url), ID)).toBe("x");
});

test.each(["closes", "never connects"])(
  "a program that %s its Sentinel client exits by itself",
  async (kind) => {
    const sentinel = await Sentinel.of(await start());
    const source = `
    import { Redis } from "ioredis";
    import { redisObjects } from "rollcall/redis";
    const sentinels = [{ host: "127.0.0.1", port: ${sentinel.port} }];
    const client = new Redis({ sentinels, name: "main", lazyConnect: true });
    if (${kind === "closes"}) await client.connect();
    const claimed = await redisObjects(client).claim({ type: "list", key: "a", shard: 1 }, undefined);
    if (${kind === "closes"}) await client.quit();
    console.log(typeof claimed.turn);
  `;
    const words = ["--input-type=module", "--eval", source];
    expect((await promisify(execFile)(process.execPath, words, { timeout: 60_000 })).stdout).toBe("bigint\n");
  },
);
