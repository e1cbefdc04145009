import type { ObjectStore } from "../../features/objects/store.ts";
import type { RedisClient } from "./objects/access.ts";
import { checkRedisObjects, type RedisObjectsOptions } from "./objects/options.ts";
import { RedisObjectStore } from "./objects/store.ts";

/**
 * Keeps the states of objects on a Redis server. It connects on first use. An idle connection does not keep the program running,
 * so disposing of the store is optional.
 *
 * Redis replicates asynchronously, so a failover can lose acknowledged saves. `docs/redis.md` lists the server requirements.
 *
 * @param server a URL, `redis://user:password@host:port/database`, or `rediss://` for TLS. For Sentinel or Redis Cluster, pass a
 * `Redis` or `Cluster` client of `ioredis`, which you connect and close yourself
 * @throws InvalidArgumentError that describes the problem without showing any password
 */
export function redisObjects(
  server: string | RedisClient,
  options: RedisObjectsOptions = {},
): ObjectStore & AsyncDisposable {
  return new RedisObjectStore(checkRedisObjects(server, options));
}
