import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { FOREVER_MS, MAX_TIMER_MS } from "../../kernel/time/clock.ts";
import { checkKeys } from "../../kernel/validation/options.ts";
import type { WaitingOptions } from "../types.ts";
import type { WaitOptions } from "./waits.ts";

/** Validates `timeoutMs` and `signal`, and returns them as the options of a `Wait`. */
export function toWaitOptions(
  operation: string,
  options: WaitingOptions | undefined,
  defaultMs: number,
  subject?: string,
): WaitOptions {
  const timeoutMs = checkTimeLimit("timeoutMs", options?.timeoutMs ?? defaultMs);
  return { operation, subject, timeoutMs, signal: checkSignal(options?.signal) };
}

/** Returns the limit, or `FOREVER_MS` for Infinity. @throws InvalidArgumentError */
export function checkTimeLimit(path: string, given: unknown): number {
  if (given === Number.POSITIVE_INFINITY) return FOREVER_MS;
  if (typeof given === "number" && given > 0 && given <= MAX_TIMER_MS) return given;
  const expected = `a number of milliseconds above 0 and up to ${MAX_TIMER_MS}, or Infinity`;
  throw new InvalidArgumentError(path, given, expected);
}

export function checkSignal(signal: unknown): AbortSignal | undefined {
  if (signal === undefined || isAbortSignal(signal)) return signal;
  throw new InvalidArgumentError("signal", signal, "an AbortSignal");
}

/** Checks by shape instead of `instanceof`, because test environments such as jsdom, and `vm` contexts, have their own class. */
export function isAbortSignal(value: unknown): value is AbortSignal {
  if (typeof value !== "object" || value === null) return false;
  const { aborted, addEventListener, throwIfAborted } = value as Partial<AbortSignal>;
  return (
    typeof aborted === "boolean" &&
    typeof addEventListener === "function" &&
    typeof throwIfAborted === "function"
  );
}

export function checkFunction<F>(value: F, path: string, expected: string): F {
  if (typeof value === "function") return value;
  throw new InvalidArgumentError(path, value, expected);
}

/** Returns the option keys of a method as a set. It does not compile unless all keys are listed. */
export function keysOf<O extends object>(
  keys: Readonly<Record<keyof O & string, true>>,
): ReadonlySet<string> {
  return new Set(Object.keys(keys));
}

/** Checks the optional last argument of a method. @throws InvalidArgumentError for an unknown key */
export function checkMethodOptions<O extends object>(
  options: O | undefined,
  method: string,
  known: ReadonlySet<string>,
): O | undefined {
  if (options !== undefined) checkKeys(options, known, `${method}()`, "options.");
  return options;
}
