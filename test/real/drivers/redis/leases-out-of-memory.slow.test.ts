import { afterEach, beforeEach, expect, test } from "vitest";
import { redisLeases } from "../../../../src/redis.ts";
import { SessionClient } from "../../../contract/lease/session-client.ts";
import { eventually } from "../../../support/eventually.ts";
import type { RedisServer } from "../../../support/servers/redis-server.ts";
import { RedisFixture } from "./leases-fixture.ts";

const TTL_MS = 20_000;
const NAMES = Array.from({ length: 200 }, (_, index) => `name ${index}`);

let fixture: RedisFixture;
let server: RedisServer;
beforeEach(async () => {
  fixture = new RedisFixture();
  server = await fixture.server();
});
afterEach(async () => {
  await fixture[Symbol.asyncDispose]();
});

/** Opens two sessions, gives all names to the first, and exhausts the server's memory. */
async function full(): Promise<readonly [SessionClient, SessionClient]> {
  const store = redisLeases(server.url, { ttlMs: TTL_MS });
  const [a, b] = [await fixture.member(store, "a"), await fixture.member(store, "b")];
  const value = new Uint8Array(2_000);
  const items = NAMES.map((name) => ({ name, claim: 1, proposal: 1, value, ticket: undefined }));
  // Acquires one at a time, because a large request's buffer counts as used memory, and Redis frees it at an
  // unpredictable time.
  for (const item of items) await a.ask("acquire", { items: [item] });
  const used = Number(/used_memory:(\d+)/.exec(String(await server.ask("INFO", "memory")))?.[1]);
  await server.ask("CONFIG", "SET", "maxmemory", `${Math.floor(0.9 * used)}`);
  return [a, b];
}

const hasKey = async (key: string) => (await server.ask("EXISTS", `rollcall:{default}:${key}`)) === 1;

test("a Redis server that is out of memory keeps existing leases, and refuses new ones with the reason", async () => {
  const [a, b] = await full();
  expect(await b.acquire("new")).toEqual({ kind: "full", reason: expect.stringContaining("maxmemory") });
  expect(await b.acquire("new", { ticket: 0 })).toMatchObject({ kind: "full" });
  expect(await b.confirm("new", 5, "attach")).toBe("lost");
  expect(await b.acquire("name 1", { ticket: 0 })).toMatchObject({ kind: "held", ticket: undefined });
  expect(await a.renew()).toMatchObject({ kind: "kept" });
  expect(await a.confirm("name 1", 900)).toBe("stored");
  expect(await a.acquire("name 1")).toMatchObject({ kind: "granted", token: 901 });
  // A new node can open a session now, and can hold names once memory is free.
  expect(await new SessionClient(b.peer, 0, "c#1" as never).open()).toMatchObject({ kind: "kept" });
});

test("a Redis server that is out of memory still frees released and orphaned leases", async () => {
  const [a, b] = await full();
  await a.release("name 1");
  expect(await hasKey("vote:name 1")).toBe(false);
  await a.ask("close", {});
  // Replacing a closed session's lease needs no extra memory.
  const left = await Promise.all(NAMES.map(async (name) => ((await hasKey(`vote:${name}`)) ? name : "")));
  expect(await b.take(left.find((name) => name !== "") ?? "")).toBeGreaterThan(1);
  await eventually(async () => (await b.acquire("new")).kind === "granted");
  await eventually(async () => {
    await b.renew();
    return !(await hasKey("names:a#1"));
  });
});
