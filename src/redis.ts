/** @module rollcall/redis */

export type { RedisLeasesOptions } from "./drivers/redis/leases/options.ts";
export { redisLeases } from "./drivers/redis/leases.ts";
export type { RedisClient } from "./drivers/redis/objects/duplicate.ts";
export type { RedisObjectsOptions } from "./drivers/redis/objects/options.ts";
export { redisObjects } from "./drivers/redis/objects.ts";
export type { ObjectStore } from "./features/objects/store.ts";
export type { LeaseStore } from "./lease/port.ts";
