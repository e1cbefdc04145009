import type { z } from "zod";
import { describeValue, HIDDEN } from "../kernel/describe.ts";
import { InvalidArgumentError, messageOf } from "../kernel/errors.ts";
import { invalidOption } from "../kernel/options.ts";
import { withoutPollution } from "../kernel/strict-object.ts";
import { looseFields } from "../kernel/unknown-fields.ts";

/**
 * Validates the options of a bus or store. Throws the first problem as an `InvalidArgumentError` whose path starts with `owner`.
 *
 * @param expectations describes the valid values of each option, for error messages
 */
export function checkBusOptions<T>(
  owner: string,
  schema: z.ZodType<T>,
  options: unknown,
  expectations: Readonly<Record<string, string>>,
): T {
  const result = schema.safeParse(withoutPollution(options, Object.keys(expectations)));
  if (result.success) return withoutPollution(result.data);
  const known = Object.keys(expectations);
  const [issue] = result.error.issues;
  if (issue?.code !== "unrecognized_keys" && issue?.path[0] === undefined) {
    const expected = `an object with the options ${known.join(", ")}`;
    const message = `The options of ${owner}() are ${describeValue(options)}. They must be ${expected}.`;
    throw new InvalidArgumentError(owner, HIDDEN, expected, message);
  }
  throw invalidOption(options, issue, {
    owner: `${owner}()`,
    known: () => known,
    expected: ([option = ""]) => expectations[option],
    pathText: ([option, ...keys]) => `${owner}.${option}${keys.map((key) => `[${key}]`).join("")}`,
  });
}

/** True for a host such as `secret10.0.0.1`, which may be a password and an address that have lost their `@`. Errors hide it. */
export function hasLostAtSign(host: string): boolean {
  return /[^\d.]\d*(?:\.\d{1,3}){3}\.?$/.test(host) && !host.includes(":");
}

/** Replaces the error of a name lookup, which repeats the name. Callers say which server failed, unless its name may be secret. */
export function withoutHostName<E>(error: E): E | Error {
  const { code, syscall } = looseFields<"code" | "syscall">(error);
  return syscall === "getaddrinfo"
    ? Object.assign(new Error(`${syscall} ${code}`), { code, syscall })
    : error;
}

/** Returns an error's message without the value that Node.js appends for an option of the wrong type, such as a TLS passphrase. */
export function messageWithoutValue(error: unknown): string {
  return messageOf(error).replace(/\. Received .*/s, "");
}
