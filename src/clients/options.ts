import type { z } from "zod";
import { InvalidArgumentError, unknownOption } from "../kernel/errors.ts";
import { withoutCommon } from "../kernel/strict-object.ts";
import { valueAt } from "../kernel/unknown-fields.ts";

/**
 * Validates the options of a bus or store. Throws the first problem as an `InvalidArgumentError` whose path starts with `owner`.
 *
 * @param takes describes the valid values of each option, for error messages
 * @param secret options whose values must not be shown, not even in an error
 */
export function checkBusOptions<T>(
  owner: string,
  schema: z.ZodType<T>,
  options: unknown,
  takes: Readonly<Record<string, string>>,
  secret: ReadonlySet<string> = new Set(),
): T {
  const result = schema.safeParse(withoutCommon(options, Object.keys(takes)));
  if (result.success) return withoutCommon(result.data);
  const issue = result.error.issues[0];
  if (issue?.code === "unrecognized_keys") {
    const option = issue.keys[0] ?? "";
    // Hide the value, which may be a password under a misspelled option name.
    throw unknownOption(`${owner}.${option}`, "(hidden)", {
      option,
      owner: `${owner}()`,
      known: Object.keys(takes),
    });
  }
  const [first, ...rest] = issue?.path ?? [];
  if (issue === undefined || first === undefined) {
    const expected = `an object with the options ${Object.keys(takes).join(", ")}`;
    const kind = kindOf(options);
    throw new InvalidArgumentError(
      owner,
      `(${kind})`,
      expected,
      `The options of ${owner}() are ${kind}. They must be ${expected}.`,
    );
  }
  const name = String(first);
  const path = rest.reduce<string>((path, key) => `${path}[${String(key)}]`, `${owner}.${name}`);
  const given = valueAt(options, issue.path);
  const value = secret.has(name) || mayHoldPassword(given) ? "(hidden)" : given;
  throw new InvalidArgumentError(path, value, takes[name] ?? issue.message);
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
