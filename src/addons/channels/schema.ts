import type { SchemaIssue, SchemaResult, StandardSchema } from "../../index.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { isThenable } from "../../kernel/user-code.ts";
import { validateUntilIssues } from "../../kernel/validation/bounded-issues.ts";
import { formatPath, readIssue, showPath } from "../../kernel/validation/schema.ts";

/** The path has keys of the input, and goes back to the client. */
const MAX_ISSUE_CHARS = 500;

/** Continues with a value at once, or when its promise resolves. Synchronous schemas and handlers then cost no promise. */
export function andThen<T, R>(value: T | PromiseLike<T>, next: (value: T) => R | Promise<R>): R | Promise<R> {
  return isThenable(value) ? Promise.resolve(value as PromiseLike<T>).then(next) : next(value as T);
}

/** The schema's output, or the error that describes its first issue. */
export type Validated = { readonly value: unknown } | { readonly error: InvalidArgumentError };

type Root = "input" | "payload" | "meta";

/**
 * @param path the name of the value in the error: a client's `input`, the `payload` of an emit, or the `meta` of a presence
 * @throws what the schema throws
 */
export function validate(schema: StandardSchema, value: unknown, path: Root): Validated | Promise<Validated> {
  const judged = path === "input" ? validateUntilIssues(schema, value) : schema["~standard"].validate(value);
  return andThen<SchemaResult<unknown>, Validated>(judged, (result) =>
    result.issues === undefined ? { value: result.value } : { error: errorOf(result.issues[0], value, path) },
  );
}

function errorOf(issue: SchemaIssue | undefined, value: unknown, root: Root): InvalidArgumentError {
  const read = readIssue(issue, value);
  const { keys } = read;
  // The error about an input goes only to the client that sent it, and is not logged.
  const expected = root === "input" ? read.original : read.expected;
  const path = root + formatPath(keys);
  const place = root === "input" ? path : root + showPath(keys);
  const message = `${place} is invalid: ${expected}`.slice(0, MAX_ISSUE_CHARS);
  return new InvalidArgumentError(path, value, expected, message);
}
