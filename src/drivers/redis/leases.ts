import type { LeaseStore } from "../../lease/port.ts";
import { checkRedisLeases, type RedisLeasesOptions } from "./leases/options.ts";
import { RedisLeaseStore } from "./leases/store.ts";

/**
 * Creates a lease store on independent Redis servers (no replication between them, no Redis Cluster). Strict names survive the
 * loss of 1 of 3 servers, or 2 of 5. A single server works too, with weaker guarantees. `docs/redis.md` lists the server
 * requirements.
 *
 * This call does not connect. If a server is unreachable or unsuitable, the node logs a warning and retries forever.
 *
 * @param servers an odd number of URLs, 1 to 7, as `redis://user:password@host:port/database`, or `rediss://` for TLS. Every node
 * must list them in the same order.
 * @throws InvalidArgumentError if a server or an option is invalid. The message names it and never contains a password.
 * @example
 * ```ts
 * import { natsBus, startNode } from "rollcall";
 * import { redisLeases } from "rollcall/redis";
 *
 * const leases = redisLeases(["redis://redis-1", "redis://redis-2", "redis://redis-3"]);
 * const node = await startNode({ cluster: "shop", bus: natsBus(), leases });
 * ```
 */
export function redisLeases(
  servers: string | readonly string[],
  options: RedisLeasesOptions = {},
): LeaseStore {
  const settings = checkRedisLeases(servers, options);
  const inNamespace = (namespace: string) => redisLeases(servers, { ...options, namespace });
  return new RedisLeaseStore(settings, options.namespace === undefined ? inNamespace : undefined);
}
