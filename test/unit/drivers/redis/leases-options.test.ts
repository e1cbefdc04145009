import { describe, expect, test } from "vitest";
import { parseRedisAddress } from "../../../../src/drivers/redis/client/address.ts";
import { checkInfo } from "../../../../src/drivers/redis/leases/handshake.ts";
import { InvalidArgumentError } from "../../../../src/kernel/errors/errors.ts";
import { redisLeases } from "../../../../src/redis.ts";

const THREE = ["redis://a", "redis://b:6380", "rediss://:secret@C/2"];

function refusalOf(servers: unknown, options?: unknown): InvalidArgumentError {
  try {
    redisLeases(servers as string, options as object);
  } catch (error) {
    if (error instanceof InvalidArgumentError) return error;
    throw error;
  }
  throw new Error("it was taken");
}

describe("addresses", () => {
  test.each([
    ["redis://127.0.0.1:6380", { host: "127.0.0.1", port: 6380, text: "127.0.0.1:6380", tls: false }],
    ["localhost", { host: "localhost", port: 6379, database: 0, text: "localhost:6379" }],
    ["rediss://Cache.example/", { host: "cache.example", tls: true, text: "cache.example:6379" }],
    ["redis://[::1]:7000/3", { host: "::1", port: 7000, database: 3, text: "[::1]:7000/3" }],
    ["redis://:p%40ss@h", { user: undefined, password: "p@ss", text: "h:6379" }],
    ["redis://me:p:w@h:1", { user: "me", password: "p:w", text: "h:1" }],
    ["redis://:p@s/s?w d@h", { password: "p@s/s?w d", text: "h:6379" }],
    ["redis://:from-a-file\n@h", { password: "from-a-file", text: "h:6379" }],
    ["redis://cache.example.:7000", { host: "cache.example.", text: "cache.example:7000" }],
    ["redis://h?family=0", { host: "h", family: 0, text: "h:6379" }],
    ["redis://h:1/?family=6&db=3", { family: 6, database: 3, text: "h:1/3" }],
    ["valkeys://h", { tls: true }],
    ["//h:7000", { host: "h", port: 7000, tls: false }],
  ])("the Redis address %s is parsed", (text, address) => {
    expect(parseRedisAddress(text)).toMatchObject(address);
  });

  test.each([
    ["", "host is missing"],
    ["http://a", "http://"],
    ["redis://", "host is missing"],
    ["redis://a:0", "port"],
    ["redis://a:65536", "port"],
    ["redis://a:x", "port"],
    ["redis://a/x", "database"],
    ["redis://a?timeout=1", "timeout"],
    ["redis://a?family=5", "family"],
    ["redis://me@h", ":password@host"],
    ["redis://:%zz@h", "%25"],
    ["redis://::1", "brackets"],
    ["::1", "brackets"],
    ["[::1", "host"],
    ["6379", "host"],
    ["a b", "host"],
    ["unix:/tmp/s", "Unix socket"],
    ["/tmp/redis.sock?db=2", "Unix socket"],
  ])("the malformed Redis address %j is rejected with a reason", (text, why) => {
    expect(parseRedisAddress(text)).toBeUndefined();
    expect(refusalOf(text).message).toContain(why);
  });
});

describe("options", () => {
  test("redisLeases shows servers without passwords, and has the documented defaults", () => {
    const store = redisLeases(THREE);
    expect(store.kind).toBe("redis");
    expect(store.servers).toEqual(["a:6379", "b:6380", "c:6379/2"]);
    expect(store.settings).toEqual({ ttlMs: 10_000, clockRateBound: 0.01, serverStepMs: 250 });
    expect(redisLeases("a", { ttlMs: 600, serverStepMs: 0 }).settings.ttlMs).toBe(600);
  });

  test.each<[unknown, string, RegExp]>([
    [undefined, "redisLeases.servers", /odd number of servers/],
    [[], "redisLeases.servers", /odd number of servers/],
    [["a", "b"], "redisLeases.servers", /odd number of servers/],
    [Array.from({ length: 9 }, (_, index) => `h${index}`), "redisLeases.servers", /up to 7/],
    [["a", "A:6379", "b"], "redisLeases.servers", /contains a:6379 twice/],
    [["a", 7, "b"], "redisLeases.servers[1]", /must be a string/],
    ["redis://h:port", "redisLeases.servers[0]", /The port must be a number/],
    ["redis://:s3c%ret@h", "redisLeases.servers[0]", /percent sign/],
  ])("the Redis lease driver rejects the invalid server list %j", (servers, path, message) => {
    const error = refusalOf(servers);
    expect(error.path).toBe(path);
    expect(error.message).toMatch(message);
    expect(`${error.message} ${JSON.stringify(error)}`).not.toContain("s3c");
  });

  test.each<[string, unknown, string]>([
    ["a TTL below the minimum", { ttlMs: 49 }, "leases.ttlMs"],
    ["a TTL above the maximum", { ttlMs: 600_001 }, "leases.ttlMs"],
    ["a fractional TTL", { ttlMs: 1_000.5 }, "redisLeases.ttlMs"],
    ["a TTL given as a string", { ttlMs: "1000" }, "redisLeases.ttlMs"],
    ["a clock drift bound above the maximum", { clockRateBound: 0.21 }, "leases.clockRateBound"],
    ["a clock drift bound of NaN", { clockRateBound: Number.NaN }, "redisLeases.clockRateBound"],
    ["a negative tolerance for clock jumps", { serverStepMs: -1 }, "leases.serverStepMs"],
    ["a TTL too short for the tolerated clock jump", { ttlMs: 500 }, "leases.serverStepMs"],
    ["an empty namespace", { namespace: "" }, "redisLeases.namespace"],
    ["a namespace with a colon", { namespace: "a:b" }, "redisLeases.namespace"],
    ["a namespace with a brace", { namespace: "a}b" }, "redisLeases.namespace"],
    ["an overlong namespace", { namespace: "a".repeat(65) }, "redisLeases.namespace"],
    ["a boolean as its tls option", { tls: true }, "redisLeases.tls"],
    ["TLS settings without a TLS URL", { tls: {} }, "redisLeases.tls"],
    ["an unknown option", { ttl: 1_000 }, "redisLeases.ttl"],
    ["null as its options", null, "redisLeases"],
  ])("the Redis lease driver rejects %s", (_label, options, path) => {
    expect(refusalOf("a", options).path).toBe(path);
  });
});

describe("checks of the INFO reply", () => {
  const fit = {
    redis_version: "7.0.15",
    redis_mode: "standalone",
    run_id: "0a1b",
    loading: "0",
    role: "master",
    maxmemory_policy: "noeviction",
    cluster_enabled: "0",
    used_memory: "1000",
    maxmemory: "0",
  };
  const checkFields = (fields: Partial<Record<keyof typeof fit | "server_mode", string | undefined>>) =>
    checkInfo(
      Object.entries({ ...fit, ...fields })
        .filter(([, value]) => value !== undefined)
        .map(([name, value]) => `${name}:${value}`)
        .join("\r\n"),
    );

  test("a correctly configured Redis server is accepted without warnings", () => {
    expect(checkFields({})).toEqual({ kind: "ready", process: "0a1b", warnings: [] });
    expect(checkFields({ redis_version: "6.0.0" }).kind).toBe("ready");
    expect(checkFields({ redis_version: "10.0" }).kind).toBe("ready");
  });

  test("a Redis server that is nearly out of memory is accepted with a warning", () => {
    expect(checkFields({ used_memory: "800", maxmemory: "1000" })).toMatchObject({ warnings: [] });
    expect(checkFields({ used_memory: "801", maxmemory: "1000" })).toMatchObject({
      kind: "ready",
      warnings: [expect.stringContaining("maxmemory (1000 bytes)")],
    });
  });

  test("a Redis server that hides its eviction policy is accepted with a warning", () => {
    expect(checkFields({ maxmemory_policy: undefined })).toMatchObject({
      kind: "ready",
      warnings: [expect.stringContaining("maxmemory-policy")],
    });
  });

  test.each([
    [
      "is older than version 6",
      { redis_version: "5.0.14" },
      "The server runs Redis 5.0.14. Upgrade it to 6.0 or later.",
    ],
    ["reports no version", { redis_version: undefined }, "Upgrade it to 6.0"],
    ["is a Sentinel", { redis_mode: "sentinel" }, "Use the server that it watches"],
    [
      "reports Sentinel mode in its server_mode field",
      { redis_mode: undefined, server_mode: "sentinel" },
      "Use the server that it watches",
    ],
    ["reports cluster mode", { redis_mode: "cluster" }, "cluster-enabled no"],
    ["has clustering enabled", { cluster_enabled: "1" }, "cluster-enabled no"],
    ["is a replica", { role: "slave" }, "REPLICAOF NO ONE"],
    ["may evict keys", { maxmemory_policy: "volatile-lru" }, "maxmemory-policy is volatile-lru"],
    ["reports no run id", { run_id: undefined }, "has no run_id"],
    ["is still loading its data", { loading: "1" }, "still loading its data"],
  ])("the lease driver refuses a Redis server that %s", (_label, fields, message) => {
    expect(checkFields(fields)).toEqual({ kind: "refused", message: expect.stringContaining(message) });
  });
});
