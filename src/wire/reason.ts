import { messageOf } from "../kernel/errors/errors.ts";
import { MalformedError } from "../kernel/errors/malformed.ts";
import { quote } from "../kernel/errors/quote.ts";
import type { ExitReason, NodeDownCause } from "../kernel/exit-reason.ts";
import { copyString } from "../kernel/validation/text.ts";
import { defineOwn } from "../kernel/values/graph-decoder.ts";
import { Value } from "../kernel/values/value.ts";
import {
  bytes,
  causeIn,
  type Field,
  nodeId,
  oneOf,
  optional,
  pid,
  type TypeOf,
  text,
  tuple,
} from "./schema.ts";

/** Maximum length of a transmitted error message, in UTF-16 code units of up to three bytes each. */
const ERROR_MESSAGE_UNITS = 2_000;

/** Maximum length of a transmitted error name or code. */
const ERROR_NAME_UNITS = 64;

/**
 * Maximum stack length (in UTF-16 code units) and number of causes sent with a failed call. At these limits, the failure message
 * takes about 100 KiB, well below the bus's payload limit.
 */
export const ERROR_STACK_UNITS = 4_096;

export const ERROR_CAUSES = 4;

/** A thrown value that is not an `Error` is sent as a value up to this size, and as a description otherwise. */
const ERROR_VALUE_BYTES = 4_096;

const cause = causeIn<NodeDownCause>(["left", "disconnected", "silent", "replaced"]);

/** A string field that is truncated to `maxUnits` when written. Unlike `text`, it may be empty. */
export function truncatedText(maxUnits: number): Field<string> {
  return {
    read(wire) {
      if (typeof wire === "string" && wire.length <= maxUnits) return wire;
      throw new MalformedError(`${quote(wire)} instead of a string of at most ${maxUnits} UTF-16 code units`);
    },
    write: (held) => held.slice(0, maxUnits).toWellFormed(),
  };
}

const errorName = truncatedText(ERROR_NAME_UNITS);

/** The wire form of what a process threw: an error's name, message and code, or any other thrown value. */
const wireError = tuple({
  errorName,
  message: truncatedText(ERROR_MESSAGE_UNITS),
  code: optional(errorName),
  /** The encoded thrown value, if it was not an `Error`. */
  thrown: optional(bytes),
});

type WireError = TypeOf<typeof wireError>;

/** A field for any thrown value. Writing never throws. */
export const thrownError: Field<unknown> = {
  read: (wire) => fromWire(wireError.read(wire)),
  write: (held) => wireError.write(toWire(held)),
};

/**
 * The wire field for a process's exit reason. An error arrives as an `Error` with the same name, message and `code`, truncated if
 * very long. Its stack and cause are omitted: only the caller of a failed call receives those.
 */
export const exitReason: Field<ExitReason> = oneOf({
  normal: [0, {}],
  killed: [1, {}],
  error: [2, { error: thrownError }],
  shutdown: [3, {}],
  nameClash: [4, { name: text, winner: optional(pid) }],
  leaseLost: [5, { name: text }],
  nodeDown: [6, { node: nodeId, cause }],
  noSuchProcess: [7, {}],
});

/** Estimated memory of the objects that make up an `ErrorSummary`. */
const SUMMARY_BYTES = 400;

/** An exit reason that keeps only what other nodes see of its error. The original can refer to any amount of memory. */
export class ErrorSummary {
  /** Lets the logs of all scopes and the table of ended processes share one summary. */
  static readonly #byReason = new WeakMap<object, ErrorSummary>();
  readonly kind = "error";
  readonly #wire: WireError;

  private constructor(error: unknown) {
    const { errorName, message, code, thrown } = wireError.read(thrownError.write(error));
    // A slice of a string or buffer would keep the whole in memory.
    this.#wire = {
      errorName: copyString(errorName),
      message: copyString(message),
      code: code && copyString(code),
      thrown: thrown && new Uint8Array(thrown),
    };
  }

  static of(reason: { readonly error: unknown }): ErrorSummary {
    const summary = ErrorSummary.#byReason.get(reason) ?? new ErrorSummary(reason.error);
    ErrorSummary.#byReason.set(reason, summary);
    return summary;
  }

  get error(): unknown {
    return fromWire(this.#wire);
  }

  /** Its estimated memory. */
  get bytes(): number {
    return SUMMARY_BYTES + 2 * this.#wire.message.length + (this.#wire.thrown?.length ?? 0);
  }
}

function toWire(thrown: unknown): WireError {
  try {
    if (thrown instanceof Error) {
      const { name, message, code } = thrown as { name: unknown; message: unknown; code?: unknown };
      return {
        errorName: textOf(name),
        message: textOf(message),
        code: textOf(code) || undefined,
        thrown: undefined,
      };
    }
    const limit = { name: "messageBytes", bytes: ERROR_VALUE_BYTES };
    const { bytes: encoded } = Value.encode(thrown, limit, "reason");
    return { errorName: "", message: "", code: undefined, thrown: encoded };
  } catch {
    // The value cannot be encoded (a function, a class instance, a throwing getter, or too large), so send a description.
    return { errorName: "", message: describe(thrown), code: undefined, thrown: undefined };
  }
}

function fromWire(wire: WireError): unknown {
  if (wire.thrown !== undefined) return Value.fromBytes(wire.thrown).ownedCopy().get();
  const error = new Error(wire.message);
  if (wire.errorName !== "" && wire.errorName !== "Error") defineOwn(error, "name", wire.errorName, false);
  if (wire.code !== undefined) defineOwn(error, "code", wire.code, true);
  // Replace the stack, which would misleadingly point at this decoder.
  defineOwn(error, "stack", `${error.name}: ${error.message}`, false);
  return error;
}

function textOf(part: unknown): string {
  return typeof part === "string" ? part : "";
}

const MAX_DESCRIPTION_CHARS = 200;

function describe(thrown: unknown): string {
  return typeof thrown === "object"
    ? messageOf(thrown).slice(0, MAX_DESCRIPTION_CHARS).toWellFormed()
    : quote(thrown);
}
