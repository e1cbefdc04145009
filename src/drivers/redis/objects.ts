import type { ObjectStore } from "../../features/objects/store.ts";
import { withLocation } from "../../features/objects/stores/location.ts";
import { DEFAULT_LOCATION } from "../../features/objects/stores/owner.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import type { RedisClient } from "./objects/duplicate.ts";
import { checkRedisObjects, type RedisObjectsOptions } from "./objects/options.ts";
import { RedisObjectStore } from "./objects/store.ts";

/**
 * Keeps the states of objects on a Redis server. It connects on first use. An idle connection does not keep the program running,
 * so disposing of the store is optional.
 *
 * A save is confirmed when it is on the server's disk, and on a replica while one is connected. So the store refuses a server without
 * `appendonly yes` and `appendfsync always`. `docs/redis.md` lists the server requirements.
 *
 * Prefer `namespace` to a client's `keyPrefix`, which `ioredis` applies to objects only since 5.9. A listing fails if Redis fails
 * over meanwhile. While the hash slot of a type moves in a Redis Cluster, saves that change an alarm wait.
 *
 * @param server a URL, `redis://user:password@host:port/database`, or `rediss://` for TLS. For Sentinel or Redis Cluster, pass a
 * `Redis` or `Cluster` client of `ioredis`, which you close yourself. The store opens its own connections with its settings
 * @throws InvalidArgumentError that describes the problem without showing any password
 */
export function redisObjects(
  server: string | RedisClient,
  options: RedisObjectsOptions = {},
): ObjectStore & AsyncDisposable {
  const settings = checkRedisObjects(server, options);
  const store = new RedisObjectStore(settings);
  if (options.namespace === undefined) Reflect.set(store, DEFAULT_LOCATION, 'namespace: "default"');
  return withLocation(store, () => {
    if (typeof server === "string") return ["redis", settings.namespace, server];
    const { db, host, port } = looseFields<"db" | "host" | "port">(looseFields<"options">(server).options);
    return ["redis", settings.namespace, host, port, db];
  });
}
