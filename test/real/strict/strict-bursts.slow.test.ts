import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import { type LeaseStore, natsBus, startNode } from "../../../src/index.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";
import { redisLeases } from "../../../src/redis.ts";
import { ownedPerTest } from "../../support/per-test.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";
import { SHORT_TTL_MS } from "../../support/strict/ttl.ts";

const LOOKUPS = 5_000;
const WAIT = { timeoutMs: 60_000 };
const own = ownedPerTest();
const logger = { debug() {}, info() {}, warn() {}, error() {} };

async function onRedis(): Promise<() => LeaseStore> {
  const servers = await Promise.all([0, 1, 2].map(async () => own(await RedisServer.start()).url));
  return () => redisLeases(servers, { ttlMs: SHORT_TTL_MS });
}

async function onJetstream(): Promise<() => LeaseStore> {
  const { url } = own(await NatsServer.start({ jetstream: true }));
  return () => jetstreamLeases({ servers: url, replicas: 1, ttlMs: SHORT_TTL_MS });
}

test.each([
  ["Redis", onRedis],
  ["JetStream", onJetstream],
])("a burst of lookups on %s takes few requests, and costs no lease", async (_store, startServers) => {
  const store = await startServers();
  const { url } = own(await NatsServer.start());
  let reads = 0;
  const start = async (name: string) => {
    const inner = store();
    const leases: LeaseStore = Object.create(inner, {
      open: {
        value: ((options) => {
          const links = inner.open(options);
          return {
            close: () => links.close(),
            send(server, id, request) {
              if (server === 0 && request.kind === "read") reads += 1;
              links.send(server, id, request);
            },
          };
        }) satisfies LeaseStore["open"],
      },
    });
    const node = own(
      await startNode({ cluster: "bursts", name, bus: natsBus({ servers: url }), leases, logger }),
    );
    return { node, lease: await node.strictNames.register(name, node.spawn(), { ...WAIT, wait: true }) };
  };
  const [web, bystander] = await Promise.all([start("web"), start("bystander")]);
  const lookUp = (index: number) => web.node.strictNames.lookup(`job:${index}`, WAIT);

  const atOnce = Promise.all(Array.from({ length: LOOKUPS }, (_, index) => lookUp(index)));
  for (const { node } of [web, bystander])
    expect(await node.strictNames.withLock("report", () => "taken", WAIT)).toBe("taken");
  expect(new Set(await atOnce)).toEqual(new Set([undefined]));
  expect(reads).toBeLessThan(LOOKUPS / 10);

  const spread = [];
  for (let index = 0; index < LOOKUPS; index += 1) {
    spread.push(lookUp(index));
    await nextTurn();
  }
  expect(new Set(await Promise.all(spread))).toEqual(new Set([undefined]));
  expect([web.lease.isHeld(), bystander.lease.isHeld()]).toEqual([true, true]);
});
