import { createHash } from "node:crypto";
import { quote } from "../../../kernel/errors/quote.ts";
import { shardOf } from "../shards.ts";
import type { ObjectRecord, ObjectStore, StoreRequest } from "../store.ts";

/** On a store whose location the program has not named: the option that would name it, with its value. */
export const DEFAULT_LOCATION = Symbol.for("rollcall.defaultLocation");
/** Its state is the name of the cluster. No listing shows it, because it has a type of its own. */
export const OWNER = { type: "rollcall.owner", key: "cluster", shard: shardOf("rollcall.owner", "cluster") };

/** On a store whose database can be copied under another name: its `OwnedDatabase`. */
export const OWNED_DATABASE = Symbol.for("rollcall.ownedDatabase");

export interface OwnedDatabase {
  /** @returns the database's name, and the statement that makes `cluster` the owner */
  describe(cluster: string, request: StoreRequest): Promise<{ name: string; takeOver: string }>;
}

/** The version of an owner's record that names no database. It holds in every copy, until its cluster has added the name. */
const ANY_DATABASE = 1;

/** The record's version identifies its database. The state cannot, because 0.10.0 compares all of it with its cluster's name. */
function versionFor(database: string): number {
  return ANY_DATABASE + 1 + createHash("sha256").update(database).digest().readUInt32BE();
}

/**
 * Records the cluster as the owner of a default location, unless it has one. A record that was copied from a database of another
 * name does not count.
 *
 * @returns false if another host has tried that at the same time, so that the owner is not known yet
 * @throws Error if the owner is another cluster
 */
export async function claimLocation(store: ObjectStore, cluster: string, request: StoreRequest) {
  const owned: OwnedDatabase | undefined = Reflect.get(store, OWNED_DATABASE);
  const database = await owned?.describe(cluster, request);
  const own = { version: database ? versionFor(database.name) : ANY_DATABASE, state: Buffer.from(cluster) };
  const isReplaced = ({ state, version }: ObjectRecord): boolean =>
    version !== own.version && (version !== ANY_DATABASE || own.state.equals(state));
  let record = await store.read?.(OWNER, request);
  if (record === undefined || isReplaced(record)) {
    const claimed = await store.claim(OWNER, undefined, request);
    if (claimed === "superseded") return false;
    record = claimed.record;
    if (record === undefined || isReplaced(record))
      return (await store.save(OWNER, claimed.turn, 1, own, request)) === "saved";
  }
  if (own.state.equals(record.state)) return true;
  const forCopy = database ? ` If this database is a copy, take it over with: ${database.takeOver}` : "";
  throw new Error(
    `The store's default location belongs to the cluster ${quote(Buffer.from(record.state).toString())}, and this is ${quote(cluster)}. Name a location: { ${Reflect.get(store, DEFAULT_LOCATION)} } uses the same states, as after renaming a cluster, and another value gives this cluster its own.${forCopy}`,
  );
}
