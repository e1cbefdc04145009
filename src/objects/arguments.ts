import { InvalidArgumentError, LimitExceededError } from "../kernel/errors.ts";
import { MalformedError } from "../kernel/malformed.ts";
import { Value } from "../kernel/value.ts";
import type { ByteLimit } from "../kernel/value-walk.ts";

/**
 * Copies the arguments of a call. The call may be queued, and the caller may change them in the meantime.
 *
 * @param call the name of the call in error messages
 * @throws InvalidArgumentError, LimitExceededError
 */
export function copyArguments(args: readonly unknown[], limit: ByteLimit, call: string): Value {
  try {
    return Value.encode(args, limit, "args");
  } catch (error) {
    throw markNotStarted(error instanceof InvalidArgumentError ? withArgumentPath(error, call) : error);
  }
}

/** @throws MalformedError */
export function readArguments(bytes: Uint8Array): readonly unknown[] {
  const args = Value.fromBytes(bytes).mutableCopy();
  if (Array.isArray(args)) return args;
  throw new MalformedError("not the arguments of a call to an object");
}

function withArgumentPath(error: InvalidArgumentError, call: string): InvalidArgumentError {
  const [, index = "", rest = ""] = /^args\[(\d+)\](.*)$/s.exec(error.path) ?? [];
  if (index === "") return error;
  const path = `argument ${Number(index) + 1} of ${call}${rest === "" ? "" : `: ${rest}`}`;
  return new InvalidArgumentError(path, error.value, error.expected);
}

function markNotStarted(error: unknown): unknown {
  if (error instanceof InvalidArgumentError || error instanceof LimitExceededError)
    Object.defineProperty(error, "outcome", { value: "none", enumerable: true });
  return error;
}
