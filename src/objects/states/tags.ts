import { VIEWS } from "../../kernel/value-builtins.ts";
import type { PackedReader } from "./packed.ts";

// A JSON form that keeps every value. What JSON lacks becomes an object whose only key is a tag.

/** What each tag holds, for error messages. */
export const TAGS = {
  $undefined: "true",
  $number: '"NaN", "Infinity", "-Infinity" or "-0"',
  $bigint: "a string of digits",
  $date: 'a time such as "2030-01-31T12:00:00.000Z", or null',
  $bytes: "base64",
  $buffer: "base64",
  $view: "[class, base64]",
  $regexp: "[source, flags]",
  $map: "an array of [key, value]",
  $set: "an array",
  $sparse: "[length, [[index, value], …]]",
  $boxed: "a primitive",
  $error: "{ class, hidden, fields }",
  $object: "an object",
  $dictionary: "an object",
  $shared: "[a new number, an object]",
  $ref: "the number of a $shared",
} as const;

export type Tag = keyof typeof TAGS;

/** Returned for content that does not fit its tag. */
export const INVALID: unique symbol = Symbol("invalid");

const BASE64 = /^[A-Za-z0-9+/]*={0,2}$/;
const ISO_TIME = /^(?:\d{4}|[+-]\d{6})-\d\d-(\d\d)(?=[T ]\d\d:\d\d:\d\d(?:\.\d+)?(?:Z|[+-]\d\d:?\d\d)$)/;

/** If the key that comes next is a tag, reads and returns it. */
export function readTag(reader: PackedReader): Tag | undefined {
  const { at, bytes } = reader;
  // Every tag is a short string that starts with a dollar sign.
  const key = (bytes[at] as number) >> 5 === 0b101 && bytes[at + 1] === 0x24 ? reader.text() : "";
  if (Object.hasOwn(TAGS, key)) return key as Tag;
  reader.at = at;
  return undefined;
}

/** Returns the tag of a value that contains no others, and what the tag holds. Undefined if JSON has the value. */
export function tagOfLeaf(value: unknown): readonly [Tag, unknown] | undefined {
  if (value === undefined) return ["$undefined", true];
  if (typeof value === "bigint") return ["$bigint", value.toString()];
  if (Object.is(value, -0)) return ["$number", "-0"];
  if (typeof value === "number" && !Number.isFinite(value)) return ["$number", String(value)];
  if (typeof value !== "object" || value === null) return undefined;
  if (value instanceof Date) return ["$date", Number.isNaN(value.getTime()) ? null : value.toISOString()];
  if (!ArrayBuffer.isView(value)) return ["$buffer", Buffer.from(value as ArrayBuffer).toString("base64")];
  const base64 = Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("base64");
  if (value instanceof Buffer) return ["$view", ["Buffer", base64]];
  return value instanceof Uint8Array ? ["$bytes", base64] : ["$view", [value.constructor.name, base64]];
}

/** Reads what the tag of such a value holds. @returns the value, or `INVALID` */
export function readLeaf(tag: Tag, reader: PackedReader): unknown {
  if (tag === "$view" || tag === "$regexp") {
    if (reader.kind() !== "array" || reader.size() !== 2) return INVALID;
    const [first, second] = [reader.primitive(), reader.primitive()];
    if (typeof first !== "string" || typeof second !== "string") return INVALID;
    try {
      return tag === "$view" ? viewOf(first, second) : new RegExp(first, second);
    } catch {
      return INVALID;
    }
  }
  const content = reader.primitive();
  if (tag === "$undefined") return content === true ? undefined : INVALID;
  if (tag === "$date" && content === null) return new Date(Number.NaN);
  if (typeof content !== "string") return INVALID;
  if (tag === "$date") return dateOf(content);
  if (tag === "$bigint") return /^-?\d+$/.test(content) ? BigInt(content) : INVALID;
  if (tag === "$number")
    return ["NaN", "Infinity", "-Infinity", "-0"].includes(content) ? Number(content) : INVALID;
  const bytes = viewOf("Uint8Array", content);
  return tag === "$buffer" && bytes !== INVALID ? bytes.buffer : bytes;
}

/** @throws RangeError if the class needs a multiple of several bytes */
function viewOf(name: string, base64: string): ArrayBufferView | typeof INVALID {
  if (base64.length % 4 !== 0 || !BASE64.test(base64)) return INVALID;
  const bytes = Buffer.from(base64, "base64");
  if (name === "Buffer") return bytes;
  const type = VIEWS.find((view) => view.name === name) as
    | (new (
        buffer: ArrayBuffer,
      ) => ArrayBufferView)
    | undefined;
  return type === undefined ? INVALID : new type(new Uint8Array(bytes).buffer);
}

/** Accepts only an ISO time with a zone. */
function dateOf(text: string): Date | typeof INVALID {
  const [date, day] = ISO_TIME.exec(text) ?? [];
  // `Date` would read February 30 as a day in March.
  if (new Date(`${date}T00:00:00Z`).getUTCDate() !== Number(day)) return INVALID;
  const time = new Date(text.replace(" ", "T"));
  return Number.isNaN(time.getTime()) ? INVALID : time;
}
