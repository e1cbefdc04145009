import { Redis } from "ioredis";
import { Pool } from "pg";
import { describe, expect, onTestFinished, test } from "vitest";
import { defineObject, embeddedBus, type ObjectStore, startNode } from "../../../../src/index.ts";
import { postgresObjects } from "../../../../src/postgres.ts";
import { redisObjects } from "../../../../src/redis.ts";
import { s3Objects } from "../../../../src/s3.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";
import { S3Server } from "../../../support/servers/s3-server.ts";

const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => (self.state += 1) } });

function own<T extends AsyncDisposable>(resource: T): T {
  onTestFinished(async () => resource[Symbol.asyncDispose]());
  return resource;
}

/** Each starts a server, and returns a function that opens a store there. Its key is the setting that names the default. */
const STORES: Record<string, () => Promise<(isNamed?: true) => ObjectStore>> = {
  async 'namespace: "default"'() {
    const { url } = own(await RedisServer.start({ config: "appendonly yes\nappendfsync always" }));
    return (isNamed) => own(redisObjects(url, { namespace: isNamed && "default" }));
  },
  async 'table: "rollcall_object"'() {
    const pool = new Pool({ connectionString: own(await PostgresServer.start()).url });
    onTestFinished(() => pool.end());
    return (isNamed) => postgresObjects(pool, { table: isNamed && "rollcall_object" });
  },
  async 'prefix: "rollcall/"'() {
    const server = own(await S3Server.start());
    return (isNamed) =>
      s3Objects({ client: server.client(), bucket: server.bucket, prefix: isNamed && "rollcall/" });
  },
};

async function hostIn(cluster: string, store: ObjectStore) {
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const node = own(
    await startNode({
      cluster,
      bus: embeddedBus({ port: await freePort() }),
      logger,
      failureDetection: { discoveryMs: 20 },
    }),
  );
  return { node, host: () => node.host(Counter, { store }) };
}

describe.each(Object.entries(STORES))("the default of %s", (setting, start) => {
  test("belongs to its first cluster, unless it is named", async () => {
    const open = await start();
    const add = async (cluster: string, store: ObjectStore) => {
      const { host, node } = await hostIn(cluster, store);
      host();
      return node.object(Counter, "a", { timeoutMs: 30_000 }).add();
    };
    // Like 0.9.0, a named location leaves states without an owner.
    expect([await add("before", open(true)), await add("production", open())]).toEqual([1, 2]);
    const { host, node } = await hostIn("staging", open());
    host();
    const remedy = `"production", and this is "staging". Name a location: { ${setting} }`;
    await expect(node.states(Counter).get("a")).rejects.toThrow(remedy);
    await expect(node.object(Counter, "a", { timeoutMs: 2_000 }).add()).rejects.toThrow(remedy);
    expect([await add("production", open()), await add("renamed", open(true))]).toEqual([3, 4]);
    expect((await open().list?.("counter", { prefix: "", limit: 9 }))?.keys).toEqual(["a"]);
  });

  test("goes to one of the clusters that start together", async () => {
    const open = await start();
    const clusters = await Promise.all(["a", "b", "c", "d"].map((name) => hostIn(name, open())));
    for (const { host } of clusters) host();
    const results = await Promise.allSettled(clusters.map(({ node }) => node.states(Counter).get("a")));
    const refusals = results.flatMap((result) => (result.status === "rejected" ? result.reason.message : []));
    expect(refusals).toEqual(Array(3).fill(expect.stringContaining("belongs to the cluster")));
  });
});

test("the default namespace has another owner under a keyPrefix", async () => {
  const { url } = own(await RedisServer.forObjects());
  const client = new Redis(url, { keyPrefix: "blog:", lazyConnect: true });
  for (const [cluster, server] of Object.entries({ shop: url, blog: client })) {
    const { host, node } = await hostIn(cluster, own(redisObjects(server)));
    host();
    expect(await node.object(Counter, cluster).add()).toBe(1);
  }
});
