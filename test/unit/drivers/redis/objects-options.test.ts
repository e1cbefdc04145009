import { Redis } from "ioredis";
import { expect, test } from "vitest";
import { assessServer } from "../../../../src/drivers/redis/objects/checks.ts";
import { redisObjects } from "../../../../src/redis.ts";

const client = new Redis({ lazyConnect: true, port: 1 });

test.each<[string, () => unknown, string]>([
  [
    "a missing server",
    () => redisObjects(undefined as never),
    'redisObjects.server must be a URL such as "redis://',
  ],
  ["an object that is not a client", () => redisObjects({} as never), "or a client of ioredis"],
  [
    "a URL that is not a Redis URL",
    () => redisObjects("http://:secret@a"),
    "It must start with redis:// or rediss://",
  ],
  ["an unknown option", () => redisObjects("redis://a", { ttl: 5 } as never), 'Unknown option "ttl"'],
  [
    "a namespace with a brace",
    () => redisObjects("redis://a", { namespace: "a}" }),
    "redisObjects.namespace",
  ],
  [
    "a fractional replica count",
    () => redisObjects("redis://a", { replicas: 0.5 }),
    "a whole number from 0 to 10",
  ],
  [
    "TLS options with a user-supplied client",
    () => redisObjects(client, { tls: {} }),
    "tls only works with a URL",
  ],
  ["TLS options without a rediss:// URL", () => redisObjects("redis://a", { tls: {} }), "tls has no effect"],
])("redisObjects rejects %s, without showing a password in the error", (_what, make, message) => {
  expect(make).toThrow(message);
  expect(make).not.toThrow("secret");
});

const FIT = ["redis_version:7.0.15", "maxmemory_policy:noeviction", "aof_enabled:1"];

test.each<[string, string, string]>([
  ["an old Redis version", "redis_version:5.0.14", "Upgrade it to 6.0 or later"],
  ["a server without a log", "aof_enabled:0", "CONFIG SET appendonly yes"],
  ["a server with LRU eviction", "maxmemory_policy:allkeys-lfu", "maxmemory-policy noeviction"],
])("the Redis object store refuses an unsuitable server: %s", (_what, line, message) => {
  const [field = ""] = line.split(":");
  const info = [...FIT.filter((other) => !other.startsWith(field)), line].join("\r\n");
  expect(assessServer(info).refusal).toContain(message);
});

test("redisObjects warns about a Redis server only if its configuration is questionable", () => {
  expect(assessServer(FIT.join("\r\n"))).toEqual({ refusal: undefined, warnings: [] });
  const volatile = FIT.join("\n").replace("noeviction", "volatile-lru");
  expect(assessServer(volatile)).toEqual({
    refusal: undefined,
    warnings: [expect.stringContaining("volatile-lru")],
  });
  expect(assessServer("maxmemory_policy:noeviction")).toEqual({
    refusal: undefined,
    warnings: [expect.stringContaining("appendonly yes")],
  });
});
