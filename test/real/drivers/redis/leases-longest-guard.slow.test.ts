import { expect, test } from "vitest";
import { redisLeases } from "../../../../src/redis.ts";
import { eventually } from "../../../support/eventually.ts";
import { guardOf, RedisFixture } from "./leases-fixture.ts";

async function setUp(fixture: RedisFixture, shortMs: number, longMs: number) {
  const server = await fixture.server();
  const peer = (ttlMs: number) => fixture.peer(redisLeases(server.url, { ttlMs }), `ttl${ttlMs}`);
  return { server, short: peer(shortMs), long: peer(longMs) };
}

test("an empty Redis server allows no shortcut through the longest guard period that it has heard of", async () => {
  await using fixture = new RedisFixture();
  const { server, short, long } = await setUp(fixture, 60_000, 600_000);
  await eventually(async () => (await guardOf(short)).upMs > 0);
  const { guard } = await guardOf(long);
  await server.ask("HINCRBY", "rollcall:{default}:state", "from", "-300000");
  await short.ask(0, { kind: "recover", guard, floor: 1, first: true });
  const { waitMs, upMs, ageMs } = await guardOf(short);
  expect(upMs).toBe(0);
  expect(ageMs).toBeLessThan(60_000);
  expect(waitMs).toBeGreaterThan((await guardOf(long)).waitMs);
});

test("a Redis server that has run for longer than every guard period can be used at once", async () => {
  await using fixture = new RedisFixture();
  const { short, long } = await setUp(fixture, 1_000, 1_100);
  await guardOf(long);
  await eventually(async () => (await guardOf(short)).upMs > 0);
  expect((await guardOf(short)).upMs).toBeGreaterThan(1_100);
});
