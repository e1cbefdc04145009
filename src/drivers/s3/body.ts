import { z } from "zod";
import type { ObjectRecord } from "../../features/objects/store.ts";
import { tryParseJson } from "../../kernel/text/json.ts";

/** The header of an object's file: everything except its state. */
export interface FileHeader {
  /** The key as JSON, from `encodeId`. It cannot be recovered from the file name, which may be a hash. */
  readonly key: string;
  readonly turn: bigint;
  readonly seq: number;
  /** The highest fencing token that the object was claimed with. */
  readonly token: bigint;
  /** Undefined if the object has no state. */
  readonly version: number | undefined;
  readonly alarmMs: number | undefined;
  /** The file name of the object's current alarm entry. Any other entry is stale. */
  readonly alarm: string | undefined;
}

export interface Decoded {
  readonly head: FileHeader;
  readonly state: Uint8Array;
}

/**
 * Encodes an object's file: a line of JSON, then the state. The fencing data is in the body and not in metadata, because ETags
 * depend only on the body. So files of different claims never have the same ETag.
 */
export function encodeBody(head: FileHeader, state: Uint8Array): Buffer {
  const line = JSON.stringify({ ...head, turn: `${head.turn}`, token: `${head.token}` });
  return Buffer.concat([Buffer.from(`${line}\n`), state]);
}

const digits = z.string().regex(/^\d+$/).transform(BigInt);
const HEADER_SCHEMA = z.object({
  key: z.string(),
  turn: digits,
  seq: z.number(),
  token: digits,
  version: z.number().optional(),
  alarmMs: z.number().optional(),
  alarm: z.string().optional(),
});

/** @returns undefined if it is not what `encodeBody` writes */
export function decodeBody(body: Uint8Array): Decoded | undefined {
  const end = body.indexOf(10);
  const line = Buffer.from(body.subarray(0, Math.max(0, end))).toString();
  const { data } = HEADER_SCHEMA.safeParse(tryParseJson(line));
  if (data === undefined) return undefined;
  const { alarm, alarmMs, version } = data;
  const state = new Uint8Array(body.subarray(end + 1));
  // A state without its version must not be read as "no state".
  if (version === undefined && state.length > 0) return undefined;
  return { head: { ...data, version, alarmMs, alarm }, state };
}

export function recordOf({ alarmMs, version }: FileHeader, state: Uint8Array): ObjectRecord | undefined {
  return version === undefined ? undefined : { version, alarmMs, state };
}
