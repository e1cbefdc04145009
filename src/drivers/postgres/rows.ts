import type { ObjectRecord } from "../../features/objects/store.ts";
import { valueAt } from "../../kernel/validation/unknown-fields.ts";

// Every column is selected as text. Anything else was changed on the way, or the row is damaged.

export function rowsOf(result: unknown): readonly unknown[] {
  const rows = valueAt(result, ["rows"]);
  if (Array.isArray(rows)) return rows;
  throw unexpected("it has no rows");
}

/** Returns a column's text, or undefined if it is NULL. */
export function optionalTextOf(row: unknown, column: string): string | undefined {
  const value = valueAt(row, [column]);
  if (value === null) return undefined;
  if (typeof value === "string") return value;
  throw unexpected(`the column "${column}" is ${typeof value}, not a string`);
}

export function textOf(row: unknown, column: string): string {
  const text = optionalTextOf(row, column);
  if (text === undefined) throw unexpected(`the column "${column}" is NULL`);
  return text;
}

export function numberOf(row: unknown, column: string): number {
  const text = textOf(row, column);
  if (text.trim() !== "" && !Number.isNaN(Number(text))) return Number(text);
  throw unexpected(`the column "${column}" is not a number`);
}

export function bigintOf(row: unknown, column: string): bigint {
  const text = textOf(row, column);
  if (/^-?\d+$/.test(text)) return BigInt(text);
  throw unexpected(`the column "${column}" is not an integer`);
}

export function booleanOf(row: unknown, column: string): boolean {
  const text = textOf(row, column);
  if (text === "true" || text === "false") return text === "true";
  throw unexpected(`the column "${column}" is not a boolean`);
}

/** Undefined only if all of the record's columns are NULL. */
export function recordOf(row: unknown): ObjectRecord | undefined {
  const isNull = (column: string): boolean => optionalTextOf(row, column) === undefined;
  if (["state", "length", "version", "alarm"].every(isNull)) return undefined;
  const state = Buffer.from(textOf(row, "state"), "base64");
  if (state.length !== numberOf(row, "length")) throw unexpected("the state has the wrong length");
  const alarmMs = isNull("alarm") ? undefined : numberOf(row, "alarm");
  return { version: numberOf(row, "version"), alarmMs, state };
}

export function unexpected(what: string): Error {
  return new Error(
    `Unexpected result from PostgreSQL: ${what}. Check that the pool's Client passes results on unchanged, and that nothing else writes to the table.`,
  );
}
