import { expect, test } from "vitest";
import { makeSessionId } from "../../../../src/lease/requests.ts";
import { redisLeases } from "../../../../src/redis.ts";
import { SessionClient } from "../../../contract/lease/session-client.ts";
import { guardOf, RedisFixture } from "./leases-fixture.ts";

const TTL_MS = 600_000;
const PREFIX = "rollcall:{keys}:";

async function setUp(fixture: RedisFixture) {
  const server = await fixture.server();
  const member = await fixture.member(redisLeases(server.url, { ttlMs: TTL_MS, namespace: "keys" }));
  const keys = async () =>
    String(await server.ask("KEYS", "*"))
      .replaceAll(PREFIX, "")
      .split(",")
      .sort();
  return { server, member, keys };
}

test("released leases, abandoned queues and closed sessions leave no Redis key", async () => {
  await using fixture = new RedisFixture();
  const { member, keys } = await setUp(fixture);
  const waiter = new SessionClient(member.peer, 0, makeSessionId("b", 1));
  await waiter.open();
  await member.take("x");
  await waiter.acquire("x", { ticket: 0 });
  expect(await member.release("x")).toBe(waiter.id);
  await waiter.release("x");
  expect(await keys()).toEqual([`session:${member.id}`, `session:${waiter.id}`, "sessions", "state"]);
  await member.take("x");
  await waiter.acquire("x", { ticket: 0 });
  for (const each of [waiter, member]) await each.ask("close", {});
  expect(await keys()).toEqual(["state"]);
});

test("requesting a lease extends a client's session in Redis, but releasing one does not", async () => {
  await using fixture = new RedisFixture();
  const { server, member } = await setUp(fixture);
  const key = `${PREFIX}session:${member.id}`;
  const extended: boolean[] = [];
  for (const request of [
    () => member.take("x"),
    () => member.confirm("y", 1, "attach"),
    () => member.confirm("x", 1),
    () => member.release("x"),
  ]) {
    await server.ask("PEXPIRE", key, `${TTL_MS / 2}`);
    await request();
    extended.push(Number(await server.ask("PTTL", key)) > TTL_MS / 2);
  }
  expect(extended).toEqual([true, true, false, false]);
});

test("a Redis server that restarts with lease data is not mistaken for an empty one", async () => {
  await using fixture = new RedisFixture();
  const { server, member } = await setUp(fixture);
  await server.ask("HSET", `${PREFIX}state`, "run", "earlier", "replication", "earlier");
  const { guard } = await guardOf(member.peer);
  const reply = await member.peer.ask(0, { kind: "recover", guard, floor: 1, first: true });
  expect(reply).toMatchObject({ kind: "guarded", needsFloor: true, empty: false });
});

test("renewals do not end a Redis guard period if a session expired during the silence", async () => {
  await using fixture = new RedisFixture();
  const { server, member } = await setUp(fixture);
  const silentSinceMs = await server.ask("HINCRBY", `${PREFIX}state`, "seen", `${-TTL_MS}`);
  await server.ask("ZADD", `${PREFIX}sessions`, `${Number(silentSinceMs) + 1}`, makeSessionId("b", 1));
  await member.renew();
  expect(await member.renew()).toMatchObject({ kind: "kept", waitMs: expect.any(Number) });
});

test("Redis orders a lease session's connections as numbers", async () => {
  await using fixture = new RedisFixture();
  const { member } = await setUp(fixture);
  expect(await member.ask("renew", {}, 10)).toMatchObject({ kind: "kept" });
  expect(await member.ask("renew", {}, 9)).toEqual({ kind: "stale" });
});

test("Redis leases warn if the database does not exist or the user may not run scripts", async () => {
  await using fixture = new RedisFixture();
  const server = await fixture.server();
  expect(await fixture.warningOf(`${server.url}/99`)).toMatch(/database/i);
  await server.ask("ACL", "SETUSER", "default", "-script");
  expect(await fixture.warningOf(server.url)).toContain("does not allow a command");
});
