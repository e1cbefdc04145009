import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Pool } from "pg";
import { beforeAll, expect, onTestFinished, test } from "vitest";
import { defineObject, fileObjects, natsBus, startNode } from "../../../../src/index.ts";
import { postgresObjects } from "../../../../src/postgres.ts";
import { redisObjects } from "../../../../src/redis.ts";
import { s3Objects } from "../../../../src/s3.ts";
import { WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { describeUnless } from "../../../support/optional.ts";
import {
  buildRelease,
  RELEASE,
  RELEASE_0_6_0,
  RELEASE_0_9_0,
  whyNoRelease,
} from "../../../support/package/released-build.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";
import { S3Server } from "../../../support/servers/s3-server.ts";

const HOUR_MS = 3_600_000;
const current = { defineObject, fileObjects, natsBus, postgresObjects, redisObjects, s3Objects, startNode };
type Library = typeof current;

function own<T extends AsyncDisposable>(server: T): T {
  onTestFinished(async () => server[Symbol.asyncDispose]());
  return server;
}

/** Each creates empty storage, and returns a function that opens it with one version's driver. */
const STORES = {
  async files() {
    const folder = mkdtempSync(join(tmpdir(), "rollcall-stored-"));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    return (library: Library) => library.fileObjects(folder);
  },
  async Redis() {
    const { url } = own(await RedisServer.forObjects());
    return (library: Library) => library.redisObjects(url);
  },
  async PostgreSQL() {
    const pool = new Pool({ connectionString: own(await PostgresServer.start()).url });
    // A stopping server causes errors on idle connections.
    pool.on("error", () => {});
    onTestFinished(() => pool.end());
    return (library: Library) => library.postgresObjects(pool);
  },
  async S3() {
    const server = own(await S3Server.start());
    return (library: Library) => library.s3Objects({ client: server.client(), bucket: server.bucket });
  },
};

function describeUpgrade(commit: string): void {
  let nats: NatsServer;
  let released: Library;

  beforeAll(async () => {
    const drivers = ["postgres", "redis", "s3"];
    const folder = await buildRelease(commit, ...drivers);
    const modules = ["index", ...drivers].map((name) => import(`${folder}/${name}.js`));
    released = Object.assign({}, ...(await Promise.all(modules)));
    nats = await NatsServer.start();
    return () => nats[Symbol.asyncDispose]();
  });

  test.each(Object.entries(STORES))("keeps states, call ids and alarms in %s", async (cluster, create) => {
    const open = await create();
    async function start(library: Library) {
      const List = library.defineObject("list", {
        state: () => [] as unknown[],
        calls: {
          add(self, item: unknown) {
            self.alarm(HOUR_MS);
            return self.state.push(item);
          },
        },
        reads: { items: (state) => state },
        onAlarm() {},
      });
      const node = own(
        await library.startNode({
          cluster,
          bus: library.natsBus({ servers: nats.url }),
          failureDetection: { discoveryMs: 20 },
          limits: { callMs: WAIT_TIMEOUT_MS },
        }),
      );
      const store = open(library);
      node.host(List, { store });
      return { node, store, list: (id?: string) => node.object(List, "home", { id }) };
    }
    const item = new Map([["é", [1.5, null, 2n ** 60n, new Date(7), Uint8Array.of(1)]]]);
    const older = await start(released);
    await older.list("first").add(item);
    await older.node.drain();

    const { list, store } = await start(current);
    const beforeMs = Date.now() + 2 * HOUR_MS;
    const shards = (await store.dueShards?.("list", beforeMs)) ?? Array(1_024).keys();
    const alarms = [];
    for (const shard of shards) alarms.push(...(await store.due("list", shard, beforeMs, 10)));
    expect(alarms).toMatchObject([{ key: "home" }]);
    expect([await list("first").add(item), await list("second").add("tea")]).toEqual([1, 2]);
    expect(await list().items()).toEqual([item, "tea"]);
  });
}

for (const commit of [RELEASE_0_6_0, RELEASE_0_9_0, RELEASE])
  describeUnless(whyNoRelease(commit), `what release ${commit} has stored`, () => describeUpgrade(commit));
