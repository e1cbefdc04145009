import { MalformedError } from "../../kernel/errors/malformed.ts";
import { MAX_MARK } from "./limits.ts";

// Validators for the fields of log entries and snapshots. Each throws a MalformedError for an invalid value.

export function list(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  throw new MalformedError(`${typeof value} instead of a list in the lease log`);
}

export function text(value: unknown): string {
  if (typeof value === "string") return value;
  throw new MalformedError(`${typeof value} instead of a string in the lease log`);
}

export function integer(value: unknown): number {
  const number = typeof value === "bigint" ? Number(value) : value;
  if (typeof number === "number" && Number.isSafeInteger(number)) return number;
  throw new MalformedError(`${typeof value} instead of a whole number in the lease log`);
}

/** Validates a counter: a non-negative integer that is small enough to keep increasing. */
export function counter(value: unknown): number {
  const number = integer(value);
  if (number >= 0 && number <= MAX_MARK) return number;
  throw new MalformedError(`${number} instead of a number from 0 to ${MAX_MARK} in the lease log`);
}

export function finite(value: unknown): number {
  if (typeof value === "number" && Number.isFinite(value)) return value;
  throw new MalformedError(`${typeof value} instead of a number in the lease log`);
}

export function flag(value: unknown): boolean {
  if (typeof value === "boolean") return value;
  throw new MalformedError(`${typeof value} instead of a boolean in the lease log`);
}

/** Returns a copy, because the decoded value is a view into a larger socket buffer. */
export function bytes(value: unknown): Uint8Array {
  if (value instanceof Uint8Array) return new Uint8Array(value);
  throw new MalformedError(`${typeof value} instead of bytes in the lease log`);
}
