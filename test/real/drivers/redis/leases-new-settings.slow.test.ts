import { expect, test } from "vitest";
import { redisLeases } from "../../../../src/redis.ts";
import { SessionClient } from "../../../contract/lease/session-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { describeUnless } from "../../../support/optional.ts";
import { buildRelease, RELEASE, whyNoRelease } from "../../../support/package/released-build.ts";
import type { RedisServer } from "../../../support/servers/redis-server.ts";
import { guardOf, RedisFixture } from "./leases-fixture.ts";

const STATE = "rollcall:{default}:state";
const SHORT = { ttlMs: 60_000 };
const LONG = { ttlMs: 600_000 };

/** Moves the server's times back, as if that much time had passed. */
async function age(server: RedisServer, field: "seen" | "from", ms: number): Promise<void> {
  await server.ask("HINCRBY", STATE, field, `${-ms}`);
}

function testSuccession(loadFormer: () => Promise<typeof redisLeases>): void {
  async function setUp(fixture: RedisFixture, before: object, after: object) {
    const server = await fixture.server();
    const former = await fixture.member((await loadFormer())(server.url, before), "former");
    const token = await former.take("x", { proposal: 5_000 });
    const peer = fixture.peer(redisLeases(`redis://localhost:${server.port}?family=4`, after), "next");
    await peer.connected(0);
    return { server, former, token, next: new SessionClient(peer, 0) };
  }

  test("a single Redis server adopts new settings once no session is live", async () => {
    await using fixture = new RedisFixture();
    const { former, next, token } = await setUp(fixture, SHORT, LONG);
    expect(await next.open()).toMatchObject({ kind: "misconfigured", session: former.id });
    await former.ask("close", {});
    expect(await next.open()).toMatchObject({ kind: "kept" });
    expect(await next.take("x")).toBeGreaterThan(token);
    expect(await former.open()).toMatchObject({ kind: "misconfigured" });
  });

  test.each([
    ["shorter", LONG, SHORT],
    ["longer", SHORT, LONG],
  ])("after a silence, a %s ttlMs waits for the former guard period", async (_, before, after) => {
    await using fixture = new RedisFixture();
    const { server, former, next, token } = await setUp(fixture, before, after);
    // A clock that jumps ahead ends a session that its node still relies on.
    await server.ask("DEL", `rollcall:{default}:session:${former.id}`);
    await age(server, "seen", before.ttlMs);
    const { guard, waitMs } = await guardOf(next.peer);
    expect(waitMs).toBeGreaterThan(before.ttlMs);
    expect(waitMs).toBeLessThan(2 * before.ttlMs);
    await age(server, "from", before.ttlMs / 2);
    const recover = { kind: "recover", guard, floor: 1, first: true } as const;
    for (const { peer } of [former, next])
      expect(await peer.ask(0, recover)).toMatchObject({ kind: "guarded" });
    await age(server, "seen", 0.4 * after.ttlMs);
    await age(server, "from", LONG.ttlMs);
    expect(await next.peer.ask(0, recover)).toMatchObject({ kind: "ready" });
    await next.open();
    expect(await next.take("x")).toBeGreaterThan(token);
  });

  test("a snapshot with the former settings does not shorten the guard period of the new ones", async () => {
    await using fixture = new RedisFixture();
    const { server, former, next } = await setUp(fixture, SHORT, LONG);
    await former.ask("close", {});
    await server.ask("SAVE");
    await next.open();
    await next.take("x");
    await server.kill();
    await server.run();
    await guardOf(former.peer);
    await guardOf(next.peer);
    expect((await guardOf(former.peer)).waitMs).toBeGreaterThan(LONG.ttlMs);
  });
}

testSuccession(async () => redisLeases);

describeUnless(whyNoRelease(RELEASE), "beside the script of the last release", () => {
  testSuccession(
    async () => (await import(`${await buildRelease(RELEASE, "jetstream", "redis")}/redis.js`)).redisLeases,
  );
});

test("settings with several Redis servers neither replace others, nor are replaced", async () => {
  await using fixture = new RedisFixture();
  const absent = [`redis://127.0.0.1:${await freePort()}`, `redis://127.0.0.1:${await freePort()}`];
  for (const [before, after] of [
    [[], absent],
    [absent, []],
  ] as const) {
    const { url } = await fixture.server();
    await (await fixture.member(redisLeases([url, ...before], LONG))).ask("close", {});
    const peer = fixture.peer(redisLeases([url, ...after], LONG), "next");
    await eventually(() => peer.isConnected(0));
    expect(await new SessionClient(peer, 0).open()).toMatchObject({ kind: "misconfigured" });
  }
});
