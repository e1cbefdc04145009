import { showValue } from "../../kernel/errors/describe-value.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { formatPath, showPath } from "../../kernel/validation/schema.ts";
import { isPlainObject } from "../../kernel/validation/unknown-fields.ts";

const PLAIN_JSON = "plain JSON: null, a boolean, a finite number, a string, an array or a plain object";
/** Also ends the search in a value that contains itself. */
const MAX_DEPTH = 200;

/**
 * Encodes a value for browsers and NATS services. It refuses what JSON would change, such as dates and maps, because the client's types would then
 * be wrong. Properties that are `undefined` are left out.
 *
 * @param path the name of the value in errors
 * @throws InvalidArgumentError
 */
export function toJson(value: unknown, path: string): string {
  const found = findNonJson(value, MAX_DEPTH);
  if (found === undefined) return JSON.stringify(value);
  if (found.keys.length >= MAX_DEPTH)
    throw new InvalidArgumentError(path, value, `nested at most ${MAX_DEPTH} levels deep`);
  const keys = found.keys.reverse();
  const where = path + formatPath(keys);
  // As JSON, a date would look like a valid string, and a promise like an empty object.
  const kind = typeof found.part === "object" ? found.part?.constructor?.name : undefined;
  const what = kind ? `a ${kind}` : showValue(where, found.part);
  const message = `${path}${showPath(keys)} is ${what}. It must be ${PLAIN_JSON}.`;
  throw new InvalidArgumentError(where, found.part, PLAIN_JSON, message);
}

/** Returns the first part that is not plain JSON, with its path from the inside out. */
function findNonJson(part: unknown, depth: number): { part: unknown; keys: (string | number)[] } | undefined {
  if (part === null || typeof part === "string" || typeof part === "boolean" || Number.isFinite(part))
    return undefined;
  const isArray = Array.isArray(part);
  if (depth === 0 || !(isArray || isPlainObject(part))) return { part, keys: [] };
  for (const [key, child] of isArray ? part.entries() : Object.entries(part)) {
    const found = child === undefined && !isArray ? undefined : findNonJson(child, depth - 1);
    found?.keys.push(key);
    if (found !== undefined) return found;
  }
  return undefined;
}
