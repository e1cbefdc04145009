import { expect, test } from "vitest";
import { redisLeases } from "../../../src/redis.ts";
import { eventually } from "../../support/eventually.ts";
import { QuorumNode } from "../../support/strict/quorum-node.ts";
import { planStorm, runAndCheckStorm } from "../../support/strict/storm-check.ts";
import { RedisStormFixture } from "../../support/strict/storm-fixture.ts";
import { RedisFixture } from "../drivers/redis/leases-fixture.ts";

/** A short TTL, so that many leases expire and are taken over. */
const TTL_MS = 1_000;
const PLAN = planStorm(15, { acquisitions: 50, takeovers: 5 });

test(
  `Redis leases stay exclusive despite crashes and pauses (STORM_SEED=${PLAN.seed}) (guarantees C1, C2, C3)`,
  async () => {
    expect.hasAssertions();
    await using fixture = await RedisStormFixture.start(TTL_MS);
    await runAndCheckStorm(fixture, PLAN);
  },
  PLAN.seconds * 1_000 + 300_000,
);

test("Redis leases stay exclusive if all servers restart empty under two values of ttlMs (guarantee C1)", async () => {
  await using fixture = new RedisFixture();
  const servers = await Promise.all([1, 2, 3].map(() => fixture.server()));
  const urls = servers.map(({ url }) => url);
  const start = (ttlMs: number) => new QuorumNode(redisLeases(urls, { ttlMs }), `ttl${ttlMs}`, new Map());
  await using old = start(8 * TTL_MS);
  await eventually(() => old.reached === 3);
  const { claim } = await old.take("x");
  await Promise.all(servers.map((server) => server.kill()));
  await Promise.all(servers.map((server) => server.run()));
  // C1 requires that the servers hear from the old node.
  for (const server of servers) await eventually(async () => (await server.ask("DBSIZE")) !== 0);
  await using next = start(TTL_MS);
  await eventually(() => next.reached > 0 || !old.holds("x", claim));
  expect(old.holds("x", claim)).toBe(false);
  await eventually(() => Math.max(old.reached, next.reached) >= 2);
});
