import type { z } from "zod";
import { InvalidArgumentError } from "../kernel/errors.ts";
import { invalidOption } from "../kernel/options.ts";
import { withoutPollution } from "../kernel/strict-object.ts";

/**
 * Validates the options of a bus or store. Throws the first problem as an `InvalidArgumentError` whose path starts with `owner`.
 *
 * @param expectations describes the valid values of each option, for error messages
 * @param secret options whose values must not be shown, not even in an error
 */
export function checkBusOptions<T>(
  owner: string,
  schema: z.ZodType<T>,
  options: unknown,
  expectations: Readonly<Record<string, string>>,
  secret: ReadonlySet<string> = new Set(),
): T {
  const result = schema.safeParse(withoutPollution(options, Object.keys(expectations)));
  if (result.success) return withoutPollution(result.data);
  const known = Object.keys(expectations);
  const [issue] = result.error.issues;
  if (issue?.code !== "unrecognized_keys" && issue?.path[0] === undefined) {
    const expected = `an object with the options ${known.join(", ")}`;
    const kind = kindOf(options);
    const message = `The options of ${owner}() are ${kind}. They must be ${expected}.`;
    throw new InvalidArgumentError(owner, `(${kind})`, expected, message);
  }
  throw invalidOption(options, issue, {
    owner: `${owner}()`,
    known: () => known,
    expected: ([option = ""]) => expectations[option],
    isSecret: ([option = ""], value) => secret.has(option) || mayHoldPassword(value),
    pathText: ([option, ...keys]) => `${owner}.${option}${keys.map((key) => `[${key}]`).join("")}`,
  });
}

/** True if the value may be a URL with a password, which errors must not show. */
function mayHoldPassword(value: unknown): boolean {
  return Array.isArray(value)
    ? value.some(mayHoldPassword)
    : typeof value === "string" && value.includes("@");
}

/** Describes only the type of a value, because the value may be a URL with a password. */
function kindOf(value: unknown): string {
  if (Array.isArray(value)) return "an array";
  return value === null ? "null" : `a ${typeof value}`;
}
