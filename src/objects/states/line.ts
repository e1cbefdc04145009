import { messageOf } from "../../kernel/errors.ts";
import { JsonLossError, readJson } from "../../kernel/json.ts";
import { quote } from "../../kernel/quote.ts";
import { isRecord, looseFields } from "../../kernel/unknown-fields.ts";
import { Value } from "../../kernel/value.ts";
import { encodeState, packState, unpackState } from "../host/activation/record.ts";
import { checkKey } from "../shards.ts";
import type { Key, ObjectRecord } from "../store.ts";
import { encodeId } from "../stores/id.ts";
import { fromTaggedJson, toTaggedJson } from "./tagged-json.ts";
import type { SavedState } from "./types.ts";

const FIELDS = ["key", "version", "alarmMs", "state", "answers"] as const;
const EXAMPLE = 'Each line must be one JSON object, such as {"key":"a","version":1,"state":{}}.';

/** The type that lines are imported into. */
export interface ImportTarget {
  readonly type: string;
  readonly isStored: boolean;
  readonly version: number;
}

/** @throws Error if the record is damaged */
export function savedStateOf(key: Key, { alarmMs, state, version }: ObjectRecord): SavedState {
  const value = Value.fromBytes(unpackState(state).state).mutableCopy();
  return { key, version, ...(alarmMs !== undefined && { alarmMs }), state: value };
}

/** Returns a saved state in the form that `JSON.stringify` keeps. */
export function jsonOfState(saved: SavedState): SavedState {
  return { ...saved, state: toTaggedJson(saved.state) };
}

/** Returns a line of an export. It is pure ASCII, because Windows PowerShell garbles other characters in redirected output. */
export function formatLine(key: Key, record: ObjectRecord): string {
  const answers = unpackState(record.state).answers?.toString("base64");
  const json = JSON.stringify({ ...jsonOfState(savedStateOf(key, record)), answers });
  return `${json.replace(/[\u007f-\uffff]/g, escapeCharacter)}\n`;
}

function escapeCharacter(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

/** @throws Error that says what is wrong with the line */
export function parseLine(
  text: string,
  target: ImportTarget,
): { readonly key: Key; readonly record: ObjectRecord } {
  const fields = fieldsOf(text);
  const {
    alarmMs,
    answers,
    key,
    state,
    version = target.version,
  } = looseFields<(typeof FIELDS)[number]>(fields);
  const checkedKey = checkKey(key);
  if (target.isStored) encodeId({ type: target.type, key: checkedKey });
  if (typeof version !== "number" || !Number.isInteger(version) || version < 1)
    throw new Error(`version is ${quote(version)}. It must be a whole number of at least 1.`);
  if (version > target.version)
    throw new Error(
      `version is ${version}, and the hosts only know version ${target.version}. Upgrade them first.`,
    );
  if (alarmMs !== undefined && alarmMs !== null && !(typeof alarmMs === "number" && alarmMs >= 0))
    throw new Error(`alarmMs is ${quote(alarmMs)}. It must be a number of milliseconds since 1970.`);
  const { bytes } = packState(encodeState(fromTaggedJson(state)).bytes, answersOf(answers));
  return { key: checkedKey, record: { version, alarmMs: alarmMs ?? undefined, state: bytes } };
}

function fieldsOf(text: string): object {
  let fields: unknown;
  try {
    fields = readJson(text);
  } catch (error) {
    if (error instanceof JsonLossError) throw error;
    throw new Error(`It is not valid JSON (${messageOf(error)}). ${EXAMPLE}`);
  }
  if (!isRecord(fields) || Array.isArray(fields)) throw new Error(EXAMPLE);
  const unknown = Object.keys(fields).find((field) => !(FIELDS as readonly string[]).includes(field));
  if (unknown !== undefined)
    throw new Error(`Unknown field ${quote(unknown)}. Known fields: ${FIELDS.join(", ")}.`);
  const missing = ["key", "state"].find((field) => !Object.hasOwn(fields, field));
  if (missing !== undefined) throw new Error(`The field "${missing}" is missing. ${EXAMPLE}`);
  return fields;
}

function answersOf(text: unknown): Uint8Array | undefined {
  if (text === undefined || text === null) return undefined;
  try {
    return unpackState(packState(Value.undefined.bytes, Buffer.from(text as string, "base64")).bytes).answers;
  } catch {
    throw new Error("answers is not what an export wrote. Restore it, or remove the field.");
  }
}
