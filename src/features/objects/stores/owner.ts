import { quote } from "../../../kernel/errors/quote.ts";
import { shardOf } from "../shards.ts";
import type { ObjectStore, StoreRequest } from "../store.ts";

/** On a store whose location the program has not named: the option that would name it, with its value. */
export const DEFAULT_LOCATION = Symbol.for("rollcall.defaultLocation");
/** Its state is the name of the cluster. No listing shows it, because it has a type of its own. */
export const OWNER = { type: "rollcall.owner", key: "cluster", shard: shardOf("rollcall.owner", "cluster") };

/**
 * Records the cluster as the owner of a default location, unless it has one.
 *
 * @returns false if another host has tried that at the same time, so that the owner is not known yet
 * @throws Error if the owner is another cluster
 */
export async function claimLocation(store: ObjectStore, cluster: string, request: StoreRequest) {
  const own = { version: 1, state: Buffer.from(cluster) };
  let record = await store.read?.(OWNER, request);
  if (record === undefined) {
    const claimed = await store.claim(OWNER, undefined, request);
    if (claimed === "superseded") return false;
    record = claimed.record;
    if (record === undefined) return (await store.save(OWNER, claimed.turn, 1, own, request)) === "saved";
  }
  if (own.state.equals(record.state)) return true;
  throw new Error(
    `The store's default location belongs to the cluster ${quote(Buffer.from(record.state).toString())}, and this is ${quote(cluster)}. Name a location: { ${Reflect.get(store, DEFAULT_LOCATION)} } uses the same states, as after renaming a cluster, and another value gives this cluster its own.`,
  );
}
