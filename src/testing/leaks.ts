/** A function that returns real time or randomness, identified by the object and key through which code calls it. */
export interface Leak {
  readonly owner: object;
  readonly key: string;
  /** The name as it is written in source code, for error messages. */
  readonly shown: string;
}

export function leaks(owner: object, prefix: string, keys: readonly string[]): readonly Leak[] {
  return keys.map((key) => ({ owner, key, shown: `${prefix}${key}` }));
}

/** The global functions that would make runs with the same seed differ. */
export const GLOBAL_LEAKS: readonly Leak[] = [
  ...leaks(globalThis, "", ["setTimeout", "setInterval", "setImmediate", "fetch"]),
  ...leaks(Date, "Date.", ["now"]),
  ...leaks(Math, "Math.", ["random"]),
  ...leaks(performance, "performance.", ["now"]),
  // This must come first, because it is a property of `process.hrtime`, which is replaced next.
  ...leaks(process.hrtime, "process.hrtime.", ["bigint"]),
  ...leaks(process, "process.", ["hrtime", "uptime"]),
  ...leaks(crypto, "crypto.", ["randomUUID", "getRandomValues"]),
  ...leaks(AbortSignal, "AbortSignal.", ["timeout"]),
];

/**
 * Replaces a property with another value.
 *
 * @returns a function that restores the original
 */
export function replaced({ owner, key }: Leak, value: unknown): () => void {
  const own = Object.getOwnPropertyDescriptor(owner, key);
  Object.defineProperty(owner, key, { value, configurable: true, writable: true, enumerable: false });
  return () => {
    // If the original was inherited, deleting the override exposes it again.
    if (own === undefined) Reflect.deleteProperty(owner, key);
    else Object.defineProperty(owner, key, own);
  };
}
