import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { checkKeys } from "../../kernel/validation/options.ts";
import { checkText } from "../../kernel/validation/text.ts";
import { type Envelope, Value } from "../../kernel/values/value.ts";
import type { ByteLimit } from "../../kernel/values/value-walk.ts";
import type { ObjectMessage } from "../../node/types.ts";
import { markNotStarted } from "../../runtime/calls/outcome.ts";

/**
 * Copies the arguments of a call. The call may be queued, and the caller may change them in the meantime.
 *
 * @param call returns the name of the call in error messages
 * @throws InvalidArgumentError, LimitExceededError
 */
export function copyArguments(
  args: readonly unknown[] | Envelope<readonly unknown[]>,
  limit: ByteLimit,
  call: () => string,
): Value {
  try {
    return Value.encode(args, limit, "args");
  } catch (error) {
    throw markNotStarted(error instanceof InvalidArgumentError ? withArgumentPath(error, call()) : error);
  }
}

function withArgumentPath(error: InvalidArgumentError, call: string): InvalidArgumentError {
  const [, index = "", rest = ""] = /^args\[(\d+)\](.*)$/s.exec(error.path) ?? [];
  if (index === "") return error;
  const root = `argument ${Number(index) + 1} of ${call}${rest === "" ? "" : ": "}`;
  const message = error.message.replace(`args[${index}]`, () => root);
  return new InvalidArgumentError(root + rest, error.value, error.expected, message);
}

/**
 * Checks a message that names a method, for `call` and `send`.
 *
 * @param receiver such as "an object"
 * @throws InvalidArgumentError
 */
export function checkMessage(message: unknown, keys: ReadonlySet<string>, receiver: string): ObjectMessage {
  if (typeof message !== "object" || message === null || !("call" in message)) {
    const fields = [...keys].map((key) => (key === "call" ? key : `${key}?`)).join(", ");
    throw new InvalidArgumentError(
      "message",
      message,
      `{ ${fields} }, such as { call: "add", args: ["milk"] }`,
    );
  }
  checkKeys(message, keys, `a message to ${receiver}`, "message.");
  const { args, call, id } = message as Partial<ObjectMessage>;
  if (args !== undefined && !Array.isArray(args))
    throw new InvalidArgumentError("message.args", args, "an array");
  checkText(call, "message.call");
  if (id !== undefined) checkText(id, "message.id");
  return { args, call, id } as ObjectMessage;
}
