import { z } from "zod";

/**
 * Like `z.strictObject`, but ignores properties that the program added to `Object.prototype`. Zod would reject them as unknown
 * keys.
 */
export function strictObject<Shape extends z.core.$ZodLooseShape>(shape: Shape) {
  const known = Object.keys(shape);
  return z.preprocess((input) => withoutPollution(input, known), z.strictObject(shape));
}

/**
 * Returns the input without the properties that it inherits from a polluted `Object.prototype`.
 *
 * @param known keys to copy even if they are not enumerable, such as class getters
 */
export function withoutPollution<T>(input: T, known: readonly string[] = []): T {
  if (typeof input !== "object" || input === null || Array.isArray(input) || !isPrototypePolluted())
    return input;
  const source = input as Readonly<Record<string, unknown>>;
  const common = Object.prototype as Readonly<Record<string, unknown>>;
  const copy = Object.create(null) as Record<string, unknown>;
  const take = (key: string): void => {
    const isInherited =
      !Object.hasOwn(source, key) && Object.hasOwn(common, key) && source[key] === common[key];
    if (!isInherited) copy[key] = source[key];
  };
  for (const key in source) take(key);
  for (const key of known) if (key in source) take(key);
  return copy as T;
}

/** True if `Object.prototype` has an enumerable property, which then appears in every `for...in` loop. */
export function isPrototypePolluted(): boolean {
  for (const _key in Object.prototype) return true;
  return false;
}
