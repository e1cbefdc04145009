import { showKey } from "../../../kernel/errors/describe-value.ts";
import { quote } from "../../../kernel/errors/quote.ts";
import { Value } from "../../../kernel/values/value.ts";
import { packState, unpackState } from "../host/activation/record.ts";
import { checkKey } from "../shards.ts";
import type { Key, ObjectRecord } from "../store.ts";
import { encodeId } from "../stores/id.ts";
import { UNFINISHED_EXPORT, UNFINISHED_FIELD } from "./end-marks.ts";
import { EXAMPLE, keyForPath } from "./json-parser.ts";
import { ByteWriter, PackedReader } from "./packed.ts";
import { readState } from "./state-from-json.ts";
import { writeState, writeText } from "./state-to-json.ts";
import type { Steps } from "./steps.ts";
import type { SavedState } from "./types.ts";

const FIELDS = ["key", "version", "alarmMs", "state", "answers", "type"] as const;
/** Far above any key or type. A larger field is not decoded, except for `state` and `answers`. */
const MAX_FIELD_BYTES = 65_536;
/** Far above the calls that an object remembers, with their fields. */
const MAX_ANSWER_PARTS = 65_536;

/** The type that lines are imported into. */
export interface ImportTarget {
  readonly type: string;
  readonly anyType: boolean;
  readonly isStored: boolean;
  readonly version: number;
}

export interface ParsedLine {
  readonly key: Key;
  readonly record: ObjectRecord;
}

/** @throws Error if the record is damaged */
export function savedStateOf(key: Key, { alarmMs, state, version }: ObjectRecord): SavedState {
  const value = Value.fromBytes(unpackState(state).state).mutableCopy();
  return { key, version, ...(alarmMs !== undefined && { alarmMs }), state: value };
}

/**
 * Returns a line of an export. Node.js keeps a long string that is made from ASCII bytes outside the heap.
 *
 * @throws Error if the record is damaged
 */
export function* formatLine(type: string, key: Key, record: ObjectRecord): Steps<string> {
  const { answers, state } = unpackState(record.state);
  const out = new ByteWriter();
  out.ascii(typeof key === "string" ? '{"key":' : '{"key":[');
  for (const [index, part] of (typeof key === "string" ? [key] : key).entries()) {
    if (index > 0) out.ascii(",");
    writeText(part, out);
  }
  out.ascii(`${typeof key === "string" ? "" : "]"},"version":${record.version}`);
  if (record.alarmMs !== undefined) out.ascii(`,"alarmMs":${JSON.stringify(record.alarmMs)}`);
  out.ascii(',"state":');
  yield* writeState(state, out);
  if (answers !== undefined) {
    out.ascii(',"answers":');
    writeText(answers.toString("base64"), out);
  }
  // Last, for scripts that match the start of a line.
  out.ascii(',"type":');
  writeText(type, out);
  out.ascii("}\n");
  return out.view().toString("latin1");
}

/**
 * @param line an object from `JsonParser`
 * @throws Error that says what is wrong with the line; TooLargeError
 */
export function* parseLine(line: Buffer, target: ImportTarget): Steps<ParsedLine> {
  const positions = fieldsOf(line);
  const small = (field: (typeof FIELDS)[number]): unknown => {
    const at = positions.get(field);
    if (at === undefined) return undefined;
    const reader = new PackedReader(line, at);
    reader.skip();
    if (reader.at - at > MAX_FIELD_BYTES) throw new Error(`${field} is too long.`);
    reader.at = at;
    return reader.value();
  };
  checkType(small("type"), target);
  const key = keyOf(small("key"), target);
  const version = positions.has("version") ? small("version") : target.version;
  if (typeof version !== "number" || !Number.isInteger(version) || version < 1)
    throw new Error("version must be a whole number of at least 1.");
  if (version > target.version)
    throw new Error(
      `version is ${version}, and the hosts only know version ${target.version}. Upgrade them first.`,
    );
  const alarmMs = small("alarmMs") ?? undefined;
  if (alarmMs !== undefined && !(typeof alarmMs === "number" && alarmMs >= 0))
    throw new Error("alarmMs must be a number of milliseconds since 1970.");
  const answers = answersOf(line, positions.get("answers"));
  const { bytes } = packState(yield* readState(line, positions.get("state") as number), answers);
  return { key, record: { version, alarmMs, state: bytes } };
}

/** Returns the position of each field's value. */
function fieldsOf(line: Buffer): ReadonlyMap<string, number> {
  const reader = new PackedReader(line);
  const positions = new Map<string, number>();
  for (let left = reader.size(); left > 0; left -= 1) {
    const field = keyForPath(line, reader.at);
    if (field === UNFINISHED_FIELD) throw new Error(UNFINISHED_EXPORT);
    if (!(FIELDS as readonly string[]).includes(field))
      throw new Error(`Unknown field ${quote(showKey(field))}. Known fields: ${FIELDS.join(", ")}.`);
    reader.skip();
    positions.set(field, reader.at);
    reader.skip();
  }
  const missing = ["key", "state"].find((field) => !positions.has(field));
  if (missing !== undefined) throw new Error(`The field "${missing}" is missing. ${EXAMPLE}`);
  return positions;
}

function checkType(type: unknown, target: ImportTarget): void {
  // 0.2.0 wrote no type, and `jq '{key, type, state}'` makes a missing one null.
  if (type === undefined || type === null) return;
  if (typeof type !== "string") throw new Error("type must be a string.");
  if (type !== target.type && !target.anyType)
    throw new Error(
      `It is a state of the type ${quote(type)}, not ${quote(target.type)}. To import it anyway, use --any-type (the option anyType).`,
    );
}

function keyOf(value: unknown, { isStored, type }: ImportTarget): Key {
  try {
    const key = checkKey(value);
    if (isStored) encodeId({ type, key });
    return key;
  } catch (error) {
    throw new Error(`key must be ${(error as { readonly expected: string }).expected}.`);
  }
}

function answersOf(line: Buffer, at: number | undefined): Uint8Array | undefined {
  if (at === undefined || line[at] === 0xc0) return undefined;
  const reader = new PackedReader(line, at);
  try {
    if (reader.kind() === "text") {
      const size = reader.size();
      const bytes = Buffer.from(line.toString("latin1", reader.at, reader.at + size), "base64");
      if (hasFewParts(bytes)) return unpackState(packState(Value.undefined.bytes, bytes).bytes).answers;
    }
  } catch {
    // The message is the same.
  }
  throw new Error("answers is not what an export wrote. Restore it, or remove the field.");
}

/** False for bytes that would fill the heap if they were decoded. */
function hasFewParts(bytes: Buffer): boolean {
  const reader = new PackedReader(bytes);
  for (let parts = 0; parts < MAX_ANSWER_PARTS && reader.at < bytes.length; parts += 1)
    if (reader.kind() === "array" || reader.kind() === "map") reader.size();
    else reader.skip();
  return reader.at >= bytes.length;
}
