import { InvalidArgumentError } from "../../../kernel/errors/errors.ts";
import { quote } from "../../../kernel/errors/quote.ts";
import { keyOfText, shardOfObject } from "../shards.ts";
import type { ObjectStore } from "../store.ts";
import { isSameLocation } from "../stores/location.ts";
import type { AnyDefinition } from "../types.ts";
import type { TypeHost } from "./host.ts";

const STORE_KEPT =
  "host() with `replace` was given another store, but keeps its first one. Restart the program to change the store.";

/**
 * Returns the definition with which a running host continues. It is always a new object, by which activations know that they are
 * outdated. It keeps the first `together`, because waiting calls and alarms already have their shards.
 *
 * @throws InvalidArgumentError for a change that needs a restart
 */
export function replacementFor(
  host: TypeHost,
  definition: AnyDefinition,
  store: ObjectStore | undefined,
): AnyDefinition {
  const obstacle = obstacleOf(host, definition, store);
  if (obstacle !== undefined) {
    const message = `Cannot replace the object type ${quote(host.type)}: ${obstacle}`;
    throw new InvalidArgumentError("type", host.type, "a type that can replace the hosted one", message);
  }
  // Not an error, because one database can have two addresses, and a minifier can give one class two names.
  if (store !== undefined && host.store !== undefined && !isSameLocation(store, host.store.store))
    host.cluster.log.warn({ object: host.type }, STORE_KEPT);
  return Object.create(definition, { together: { value: host.definition.together } });
}

function obstacleOf(
  host: TypeHost,
  definition: AnyDefinition,
  store: ObjectStore | undefined,
): string | undefined {
  if (host.finalStops !== undefined) return "its host is closing. Await close() first.";
  if ((definition.strict === true) !== (host.definition.strict === true))
    return "`strict` has changed. Restart the program.";
  if ((store === undefined) !== (host.store === undefined))
    return "`store` was added or removed. Restart the program.";
  return changesShards(host, definition) ? "`together` has changed. Restart the program." : undefined;
}

/** Compares the results for the objects in memory. The text of a function depends on the bundler, and omits what it calls. */
function changesShards(host: TypeHost, after: AnyDefinition): boolean {
  const { definition: before, ownership, table, type } = host;
  if (before.together === undefined || after.together === undefined)
    return before.together !== after.together;
  return ownership.owned.some((shard) => {
    const running = table.slotsOf(shard).map(({ id }) => id.key);
    const stopped = [...table.handed.keysOf(shard)].map((text) => keyOfText(text));
    return [...running, ...stopped].some((key) => shardOfObject(type, after, key) !== shard);
  });
}
