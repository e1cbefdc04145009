import { isUint8Array } from "node:util/types";
import { describeValue } from "../../../../kernel/errors/describe-value.ts";
import { quote } from "../../../../kernel/errors/quote.ts";
import { isRecord, looseFields } from "../../../../kernel/validation/unknown-fields.ts";
import { isKey, SHARDS } from "../../shards.ts";
import type { Claimed, Key, KeyPage, KeyQuery, ObjectRecord } from "../../store.ts";

// Every reply of every store passes through here. A malformed one is an error: to read it as "no state" would delete the state.

export function readClaim(reply: unknown): Claimed | "superseded" {
  if (reply === "superseded") return reply;
  if (!isRecord(reply)) throw malformed("claim", typeOf(reply), '"superseded" or { turn, record }');
  const { record, state, turn } = looseFields<"record" | "state" | "turn">(reply);
  if (typeof turn !== "bigint") throw malformed("claim", `the turn ${quote(turn)}`, "a bigint");
  if (record !== undefined) return { turn, record: readRecord(record) };
  if (state !== undefined) throw malformed("claim", "a state outside of `record`", "{ turn, record }");
  return { turn, record };
}

function readRecord(record: unknown, method = "claim"): ObjectRecord {
  if (!isRecord(record))
    throw malformed(method, `a record that is ${typeOf(record)}`, "an object, or undefined for no state");
  const { alarmMs, state, version } = looseFields<"alarmMs" | "state" | "version">(record);
  if (!isUint8Array(state)) throw malformed(method, `a state that is ${typeOf(state)}`, "a Uint8Array");
  return {
    version: readNumber(version, "version", method),
    alarmMs: alarmMs === undefined || alarmMs === null ? undefined : readNumber(alarmMs, "alarmMs", method),
    state,
  };
}

/** SQL drivers return large integers as strings, which are unambiguous. */
function readNumber(value: unknown, field: string, method: string): number {
  if (typeof value === "string" && /^-?\d+(\.\d+)?$/.test(value)) return Number(value);
  if (typeof value === "number" && !Number.isNaN(value)) return value;
  throw malformed(method, `the ${field} ${quote(value)}`, "a number");
}

export function readSave(reply: unknown): "saved" | "superseded" {
  if (reply === "saved" || reply === "superseded") return reply;
  throw malformed(
    "save",
    typeof reply === "string" ? quote(reply) : describeValue(reply),
    '"saved" or "superseded"',
  );
}

interface DueKeys {
  readonly keys: readonly Key[];
  /** Set if an entry was malformed. The other alarms still fire. */
  readonly error: Error | undefined;
}

export function readDue(reply: unknown): DueKeys {
  if (!Array.isArray(reply)) throw malformed("due", typeOf(reply), "an array of { key, atMs }");
  const keys: Key[] = [];
  let error: Error | undefined;
  for (const entry of reply as readonly unknown[]) {
    const { key } = looseFields<"key">(entry);
    if (isKey(key)) keys.push(key);
    else
      error ??= malformed(
        "due",
        `an entry that is ${describeValue(entry)} without a valid key`,
        "{ key, atMs }",
      );
  }
  return { keys, error };
}

export function readKeyPage(reply: unknown, { after, limit }: KeyQuery): KeyPage {
  const { keys, next, unreadable } = looseFields<"keys" | "next" | "unreadable">(reply);
  if (!Array.isArray(keys) || !keys.every(isKey) || keys.length > limit)
    throw malformed("list", typeOf(reply), `{ keys, next } with at most ${limit} keys`);
  if (next !== undefined && next !== null && (typeof next !== "string" || next === "" || next === after))
    throw malformed("list", `the cursor ${quote(next)}`, "a new string, or undefined on the last page");
  return {
    keys,
    next: next ?? undefined,
    unreadable: Array.isArray(unreadable) ? unreadable.map(String) : [],
  };
}

export function readStored(reply: unknown): ObjectRecord | undefined {
  return reply === undefined ? undefined : readRecord(reply, "read");
}

export function readDueShards(reply: unknown): ReadonlySet<number> {
  const isShard = (shard: number): boolean => Number.isInteger(shard) && shard >= 0 && shard < SHARDS;
  if (Array.isArray(reply) && reply.every(isShard)) return new Set(reply);
  throw malformed("dueShards", quote(reply), `an array of integers from 0 to ${SHARDS - 1}`);
}

/** Describes only the type of a value, because the value may be a user's state. */
function typeOf(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (Array.isArray(value)) return "an array";
  return typeof value === "object" ? "an object" : `a ${typeof value}`;
}

function malformed(method: string, found: string, expected: string): Error {
  return new Error(`store.${method}() returned ${found}. It must be ${expected}.`);
}
