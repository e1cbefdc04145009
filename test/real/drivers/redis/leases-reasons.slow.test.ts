import { expect, test } from "vitest";
import { checkRedis } from "../../../../src/cli/doctor/redis-servers.ts";
import type { Environment } from "../../../../src/cli/environment.ts";
import { natsBus, startNode } from "../../../../src/index.ts";
import { redisLeases } from "../../../../src/redis.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { ownedPerTest, perTest } from "../../../support/per-test.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { RedisServer } from "../../../support/servers/redis-server.ts";

const nats = perTest(() => NatsServer.start());
const own = ownedPerTest();

async function join(urls: string[]) {
  const warnings: string[] = [];
  const warn = (details: object): void => void ("warning" in details && warnings.push(`${details.warning}`));
  const node = own(
    await startNode({
      cluster: "default",
      bus: natsBus({ servers: nats().url }),
      leases: redisLeases(urls, { ttlMs: 3_000 }),
      logger: { debug() {}, info() {}, warn, error: warn },
    }),
  );
  const error = (): Promise<string> => node.strictNames.lookup("x", { timeoutMs: 200 }).then(String, String);
  const says = (pattern: RegExp) => eventually(async () => pattern.test(await error()));
  return { node, warnings, error, says };
}

test("NoQuorumError says why each server is refused, for as long as it is", async () => {
  const evicting = own(await RedisServer.start({ config: "maxmemory-policy allkeys-lru" }));
  const replica = own(await RedisServer.start({ config: `replicaof 127.0.0.1 ${await freePort()}` }));
  const locked = own(await RedisServer.start({ config: "requirepass right-secret" }));
  const { error, says } = await join([
    evicting.url,
    replica.url,
    `redis://:wrong-secret@127.0.0.1:${locked.port}`,
  ]);
  await says(/allkeys-lru.*is a replica.*refuses the user or password/);
  expect(await error()).not.toContain("secret");

  await evicting.ask("CONFIG", "SET", "maxmemory-policy", "noeviction");
  await replica.kill();
  await says(/^(?!.*(allkeys-lru|replica)).*refuses the user or password/);
});

test("the error, the warning and doctor name copied data, and emptying the copies helps", async () => {
  const start = async () => own(await RedisServer.start());
  const [source, ...copies] = await Promise.all([start(), start(), start()]);
  const redis = [source, ...copies].map(({ url }) => url);
  const { node, says, warnings } = await join(redis);
  const lock = () => node.strictNames.withLock("x", ({ token }) => token, { timeoutMs: WAIT_TIMEOUT_MS });
  const doctor = async () =>
    JSON.stringify(
      await checkRedis({ cluster: "default", redis, leases: "redis" } as unknown as Environment),
    );
  const token = await lock();
  await eventually(() => node.stats().leases.reached === 3);
  for (const { port } of copies)
    await source.ask(
      "MIGRATE",
      "127.0.0.1",
      `${port}`,
      "rollcall:{default}:state",
      "0",
      "5000",
      "COPY",
      "REPLACE",
    );

  const advice = /data of another lease server.*restart it empty/;
  await says(advice);
  expect(warnings.join()).toMatch(advice);
  expect(await doctor()).toMatch(advice);
  expect(await doctor()).not.toContain("ttlMs");

  for (const copy of copies) await copy.ask("FLUSHALL");
  expect(await lock()).toBeGreaterThan(token);
  expect(await doctor()).not.toMatch(advice);
});
