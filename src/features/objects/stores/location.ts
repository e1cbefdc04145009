import type { ObjectStore } from "../store.ts";

/** Shared by all copies of this package, because hot reload may load it again. */
const LOCATION = Symbol.for("rollcall.storeLocation");

/** Records the settings that say where a store keeps its states. A function holds them, so that a printed store shows no password. */
export function withLocation<S extends ObjectStore>(store: S, location: () => readonly unknown[]): S {
  return Object.defineProperty(store, LOCATION, { value: location });
}

/** True if two stores seem to keep their states in the same place. Stores without a location are compared by class. */
export function isSameLocation(one: ObjectStore, other: ObjectStore): boolean {
  const [first, second] = [locationOf(one), locationOf(other)];
  return first.length === second.length && first.every((part, index) => Object.is(part, second[index]));
}

function locationOf(store: ObjectStore): readonly unknown[] {
  return Reflect.get(store, LOCATION)?.() ?? [store.constructor?.name];
}
