import { Cluster, Redis } from "ioredis";
import { afterAll, beforeAll } from "vitest";
import { redisObjects } from "../../../../src/redis.ts";
import { describeObjectStore } from "../../../contract/objects-store.contract.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";

let server: RedisServer;
let clustered: RedisServer;
let cluster: Cluster;
let client: Redis;
beforeAll(async () => {
  server = await RedisServer.forObjects();
  client = new Redis(server.url, { keyPrefix: "shop:", enableAutoPipelining: true });
  const config = [
    "appendonly yes",
    "appendfsync always",
    "cluster-enabled yes",
    "cluster-announce-ip 127.0.0.1",
  ];
  clustered = await RedisServer.start({
    config: [...config, `cluster-port ${await freePort()}`].join("\n"),
  });
  await clustered.ask("CLUSTER", "ADDSLOTSRANGE", "0", "16383");
  await eventually(async () => String(await clustered.ask("CLUSTER", "INFO")).includes("cluster_state:ok"));
  cluster = new Cluster([{ host: "127.0.0.1", port: clustered.port }]);
});
afterAll(async () => {
  client.disconnect();
  cluster.disconnect();
  await Promise.all([server[Symbol.asyncDispose](), clustered[Symbol.asyncDispose]()]);
});

/** Each test has objects of its own. */
let tests = 0;
function namespace(): { readonly namespace: string } {
  tests += 1;
  return { namespace: `test-${tests}` };
}

const NOTHING = { async [Symbol.asyncDispose]() {} };

describeObjectStore("redisObjects", async () => {
  const own = namespace();
  return { ...NOTHING, open: () => redisObjects(server.url, own) };
});

describeObjectStore("redisObjects with a user-supplied client", async () => {
  const own = namespace();
  return { ...NOTHING, open: () => redisObjects(client, own) };
});

describeObjectStore("redisObjects on a Redis Cluster", async () => {
  const own = namespace();
  return { ...NOTHING, open: () => redisObjects(cluster, own) };
});
