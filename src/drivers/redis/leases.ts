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
 * Renewals cost each server three requests per node and `ttlMs`, however many names the node holds. A new namespace starts only when
 * all servers answer, and without a guard period if they have run for `ttlMs`. An empty server waits for the longest `ttlMs` among
 * the nodes that have asked it: if that was a mistake, stop those nodes, and restart the server.
 *
 * While DNS is down, a name's last address is used only if the same Redis process answers there. A server gets the password before
 * it can be identified, so use `rediss://` if another server can get that address.
 *
 * @param servers an odd number of URLs, 1 to 7, as `redis://user:password@host:port/database`, or `rediss://` for TLS. Every node
 * must list them in the same order. To choose the IP version, append `?family=4` or `?family=6`.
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
