/** A function that returns real time or randomness, identified by the object and key through which code calls it. */
export interface NondeterministicApi {
  readonly owner: object;
  readonly key: string;
  /** The name as it is written in source code, for error messages. */
  readonly displayName: string;
}

export function apisOf(
  owner: object,
  prefix: string,
  keys: readonly string[],
): readonly NondeterministicApi[] {
  return keys.map((key) => ({ owner, key, displayName: `${prefix}${key}` }));
}

/** The global functions that would make runs with the same seed differ. */
export const GLOBAL_APIS: readonly NondeterministicApi[] = [
  ...apisOf(globalThis, "", ["setTimeout", "setInterval", "setImmediate", "fetch"]),
  ...apisOf(Date, "Date.", ["now"]),
  ...apisOf(Math, "Math.", ["random"]),
  ...apisOf(performance, "performance.", ["now"]),
  // This must come first, because it is a property of `process.hrtime`, which is replaced next.
  ...apisOf(process.hrtime, "process.hrtime.", ["bigint"]),
  ...apisOf(process, "process.", ["hrtime", "uptime"]),
  ...apisOf(crypto, "crypto.", ["randomUUID", "getRandomValues"]),
  ...apisOf(AbortSignal, "AbortSignal.", ["timeout"]),
];

/**
 * Replaces a property with another value.
 *
 * @returns a function that restores the original
 */
export function replaceProperty({ owner, key }: NondeterministicApi, value: unknown): () => void {
  const own = Object.getOwnPropertyDescriptor(owner, key);
  Object.defineProperty(owner, key, { value, configurable: true, writable: true, enumerable: false });
  return () => {
    // If the original was inherited, deleting the override exposes it again.
    if (own === undefined) Reflect.deleteProperty(owner, key);
    else Object.defineProperty(owner, key, own);
  };
}
