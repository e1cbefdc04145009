import type { z } from "zod";
import { HIDDEN } from "../errors/describe-value.ts";
import { InvalidArgumentError, invalidSetting, unknownOption } from "../errors/errors.ts";
import { valueAt } from "./unknown-fields.ts";

/**
 * Rejects unknown keys, which are usually typos: `timeout` in place of `timeoutMs` would leave a call without its limit.
 *
 * @param owner what the error calls the function or value that takes the keys
 * @param prefix precedes the key in the `path` of the error
 * @throws InvalidArgumentError
 */
export function checkKeys(options: object, known: ReadonlySet<string>, owner: string, prefix = ""): void {
  if (typeof options !== "object" || options === null)
    throw new InvalidArgumentError("options", options, "an object");
  for (const option in options) {
    // Properties that were added to `Object.prototype` are not options.
    if (known.has(option) || !Object.hasOwn(options, option)) continue;
    throw unknownOption(prefix + option, Reflect.get(options, option), { option, owner, known });
  }
}

/** @throws InvalidArgumentError unless the value is a whole number in the range */
export function checkWholeNumber(path: string, value: unknown, max = Infinity, min = 1): number {
  if (typeof value === "number" && Number.isInteger(value) && value >= min && value <= max) return value;
  const range = max === Infinity ? `of at least ${min}` : `from ${min} to ${max}`;
  throw new InvalidArgumentError(path, value, `a whole number ${range}`);
}

/** How to explain the options of one function. Paths lead from its options to one value. */
export interface OptionRules {
  /** Such as `startNode()`. */
  readonly owner: string;
  /** Returns the valid keys of the object at this path, or undefined if an unknown key there could be a secret and must not be shown. */
  known(path: readonly string[]): Iterable<string> | undefined;
  /** Completes "It must be …" for the value at this path. Return undefined to use zod's message. */
  expected(path: readonly string[]): string | undefined;
  /** The `path` of the error. Default: joined with dots. */
  pathText?(path: readonly string[]): string;
}

/** Translates an issue that zod found in the options. */
export function invalidOption(
  options: unknown,
  issue: z.core.$ZodIssue | undefined,
  rules: OptionRules,
): InvalidArgumentError {
  const { owner, pathText = (keys) => keys.join(".") || "options" } = rules;
  const path = issue?.path.map(String) ?? [];
  const known = issue?.code === "unrecognized_keys" ? rules.known(path) : undefined;
  if (issue?.code === "unrecognized_keys" && known !== undefined) {
    const keys = [...path, issue.keys[0] ?? ""];
    // The value may be a secret under a misspelled name.
    return unknownOption(pathText(keys), HIDDEN, {
      option: keys.join("."),
      owner,
      known,
    });
  }
  const isNoObject = issue === undefined || (issue.code === "invalid_type" && issue.expected === "object");
  const expected = rules.expected(path) ?? (isNoObject ? "an object" : issue.message);
  return invalidSetting(pathText(path), valueAt(options, path), expected);
}

/** @throws InvalidArgumentError */
export function checkBoolean(path: string, value: unknown): boolean {
  if (typeof value === "boolean") return value;
  throw new InvalidArgumentError(path, value, "true or false");
}
