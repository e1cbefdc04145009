import { constants } from "node:os";
import {
  BusClosedError,
  CallFailedError,
  IndeterminateError,
  InvalidArgumentError,
  LeaseLostError,
  LeaseMismatchError,
  messageOf,
  NameTakenError,
  NodeDownError,
  NoLeasesError,
  NoQuorumError,
  NoSuchNameError,
  NoSuchProcessError,
  NotHostedError,
  RollcallError,
  TimeoutError,
  UnauthorizedError,
} from "../kernel/errors/errors.ts";
import { definedIn } from "../kernel/errors/refusal.ts";
import { formatJson } from "./format-values.ts";

/** The exit codes of `rollcall`. They are documented in docs/cli.md, and scripts depend on them. */
export const EXIT = {
  ok: 0,
  failed: 1,
  usage: 2,
  /** No process holds the name, the group is empty, the service has no instance, or the node does not exist. */
  noTarget: 3,
  /** The bus, a majority of the lease servers, or the called process did not respond. */
  unreachable: 4,
  /** Another process holds the name. */
  nameLost: 5,
  /** The command to run is not executable, or was not found. Shells use the same codes. */
  cannotRun: 126,
  notFound: 127,
} as const;

/** By shell convention, a process that is ended by a signal exits with 128 plus the signal's number. */
const SIGNAL_EXIT_BASE = 128;
/** An error that the CLI prints as one line, with the exit code to use. */
export class CommandError extends Error {
  constructor(
    readonly exitCode: number,
    message: string,
    options?: ErrorOptions,
  ) {
    super(message, options);
  }
}

const EXIT_CODE_BY_ERROR = [
  [EXIT.usage, [InvalidArgumentError, LeaseMismatchError, NoLeasesError]],
  [EXIT.noTarget, [NoSuchNameError, NoSuchProcessError, NotHostedError]],
  [
    EXIT.unreachable,
    [BusClosedError, IndeterminateError, NodeDownError, NoQuorumError, TimeoutError, UnauthorizedError],
  ],
  [EXIT.nameLost, [NameTakenError, LeaseLostError]],
] as const;

export function exitCodeOf(error: unknown): number {
  if (error instanceof CommandError) return error.exitCode;
  const found = EXIT_CODE_BY_ERROR.find(([, classes]) => classes.some((oneOf) => error instanceof oneOf));
  return found?.[0] ?? EXIT.failed;
}

/**
 * Returns an error's message. For a failed call it adds the code of the error that the callee threw, a defined error's data,
 * and the outcome, which tells whether a retry is safe.
 */
export function describeError(error: unknown): string {
  const code: unknown = error instanceof CallFailedError ? Object(error.cause).code : undefined;
  const data = definedIn(error)?.data;
  const outcome = error instanceof RollcallError ? error.outcome : undefined;
  return (
    messageOf(error) +
    (typeof code === "string" || typeof code === "number" ? ` (code: ${code})` : "") +
    (data === undefined ? "" : ` (data: ${formatJson(data)})`) +
    (outcome === undefined ? "" : ` (outcome: ${outcome})`)
  );
}

export function exitCodeOfSignal(signal: NodeJS.Signals): number {
  return SIGNAL_EXIT_BASE + constants.signals[signal];
}
