import { isUint8Array } from "node:util/types";
import type { Claimed } from "../../../features/objects/store.ts";
import { quote } from "../../../kernel/errors/quote.ts";
import { RedisFailure } from "./failure.ts";

export function listOf(reply: unknown): readonly unknown[] {
  if (Array.isArray(reply)) return reply;
  throw unexpected(reply, "a list");
}

export function numberOf(reply: unknown): number {
  const text = String(reply);
  const number = Number(text.replace(/inf$/, "Infinity"));
  if (text !== "" && !Number.isNaN(number)) return number;
  throw unexpected(text, "a number");
}

export function oneOf<const W extends string>(reply: unknown, ...allowed: readonly W[]): W {
  const text = String(reply);
  if (allowed.includes(text as W)) return text as W;
  throw unexpected(text, allowed.join(" or "));
}

export function claimOf(reply: unknown): Claimed | "superseded" {
  if (!Array.isArray(reply)) return oneOf(reply, "superseded");
  const [digits, about, state] = [String(reply[0]), String(reply[1]), reply[2] as unknown];
  if (!/^\d+$/.test(digits)) throw unexpected(digits, "a turn");
  const turn = BigInt(digits);
  if (about === "" && String(state) === "") return { turn, record: undefined };
  if (!isUint8Array(state)) throw unexpected(typeof state, "a state as bytes");
  const [version, alarm] = about.split(" ");
  const alarmMs = alarm === "-" ? undefined : numberOf(alarm);
  // Copy the state, because the client returns a view of a larger socket buffer.
  return { turn, record: { version: numberOf(version), alarmMs, state: new Uint8Array(state) } };
}

/** Wraps bytes in a `Buffer` without copying. `ioredis` would convert any other `Uint8Array` to a string. */
export function bufferOf(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

function unexpected(reply: unknown, expected: string): RedisFailure {
  return new RedisFailure(`Unexpected reply from Redis: ${quote(String(reply))} instead of ${expected}.`);
}
