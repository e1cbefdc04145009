import { expect, test } from "vitest";
import { ITEMS_PER_REQUEST } from "../../../../src/lease/limits.ts";
import { redisLeases } from "../../../../src/redis.ts";
import { VALUE } from "../../../contract/lease/session-client.ts";
import type { RedisServer } from "../../../support/servers/redis-server.ts";
import { RedisFixture } from "./leases-fixture.ts";

const MANY = 10_000;
const RENEWALS = 10;

test("a lease renewal costs the same Redis commands for 10,000 names as for one", async () => {
  await using fixture = new RedisFixture();
  const server = await fixture.server();
  const member = await fixture.member(redisLeases(server.url, { ttlMs: 600_000 }));
  const costOfRenewals = async (): Promise<ReadonlyMap<string, number>> => {
    await server.ask("CONFIG", "RESETSTAT");
    for (let count = 0; count < RENEWALS; count += 1) {
      expect(await member.renew()).toMatchObject({ kind: "kept" });
    }
    return commandsOf(server);
  };
  await member.take("x");
  const few = await costOfRenewals();
  expect(few.get("evalsha")).toBe(RENEWALS);
  for (let first = 0; first < MANY; first += ITEMS_PER_REQUEST) {
    const items = Array.from({ length: Math.min(ITEMS_PER_REQUEST, MANY - first) }, (_, index) => ({
      ...{ name: `name ${first + index}`, claim: 1, proposal: 1, value: VALUE, ticket: undefined },
    }));
    expect(await member.ask("acquire", { items })).toMatchObject({ kind: "acquired" });
  }
  expect(Number(await server.ask("DBSIZE"))).toBeGreaterThan(MANY);
  expect(await costOfRenewals()).toEqual(few);
});

test("a request that would wait does not search an empty queue", async () => {
  await using fixture = new RedisFixture();
  const server = await fixture.server();
  const member = await fixture.member(redisLeases(server.url, { ttlMs: 600_000 }));
  await server.ask("CONFIG", "RESETSTAT");
  const item = { name: "x", claim: 1, proposal: 1, value: VALUE, ticket: 0 };
  expect(await member.ask("acquire", { items: [item] })).toMatchObject({ items: [{ kind: "granted" }] });
  await member.ask("release", { items: [{ name: "x", claim: 1, leave: true }] });
  const commands = await commandsOf(server);
  expect(commands.get("zrem")).toBe(1);
  expect(["zrange", "zrevrange", "zscore", "zrank"].filter((name) => commands.has(name))).toEqual([]);
});

/** How many times each command ran since `CONFIG RESETSTAT`, including calls from scripts. */
async function commandsOf(server: RedisServer): Promise<ReadonlyMap<string, number>> {
  const stats = String(await server.ask("INFO", "commandstats"));
  const counted = [...stats.matchAll(/^cmdstat_([^:]+):calls=(\d+)/gm)];
  return new Map(counted.map(([, name = "", calls]) => [name, Number(calls)]));
}
