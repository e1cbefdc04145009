import { ExpansionBudget } from "../addons/web/expansion-budget.ts";

/*
 * Formats cluster values for a terminal. Any node can choose names, metadata and messages, so characters that could move the
 * cursor, hide text or start a new line are escaped.
 */

/** Control characters, line and paragraph separators, and bidirectional text controls. */
const UNSAFE = /[\p{Cc}\p{Zl}\p{Zp}\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff]/gu;

/** Escapes unsafe characters, so that the text prints safely on one line. */
export function escapeText(text: string): string {
  return text.replace(UNSAFE, escaped);
}

/** Formats a message or metadata: strings as plain text, everything else as JSON. */
export function formatValue(value: unknown): string {
  return typeof value === "string" ? escapeText(value) : formatJson(value);
}

/** Formats any value as one line of JSON. */
export function formatJson(value: unknown): string {
  return escapeText(JSON.stringify(plainOf(value)) ?? "null");
}

/** Formats a value as indented JSON, for both humans and programs. */
export function jsonDocument(value: unknown): string {
  // Escape line by line: raw line breaks are only indentation, because JSON escapes those inside strings.
  return (JSON.stringify(plainOf(value), null, 2) ?? "null").split("\n").map(escapeText).join("\n");
}

function escaped(character: string): string {
  return `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`;
}

interface ConvertContext {
  readonly parents: readonly unknown[];
  /** True inside an object that has already been written once. */
  readonly isRepeat: boolean;
  readonly budget: ExpansionBudget;
}

/** Replaces a repeated reference whose expansion would make the output too large. */
const TOO_LARGE = "(large)";

/** Converts a value with a budget of its own. The result shares no parts. */
export function plainOf(value: unknown): unknown {
  return toPlain(value, { parents: [], isRepeat: false, budget: new ExpansionBudget() });
}

/**
 * Converts a value to JSON-compatible data. Bigints become strings, maps with non-string keys become lists of pairs, and bytes
 * become base64.
 */
function toPlain(value: unknown, context: ConvertContext): unknown {
  const { parents, budget } = context;
  if (typeof value === "bigint") return toPlain(String(value), context);
  if (typeof value === "string") return context.isRepeat && !budget.hasRoomForText(value) ? TOO_LARGE : value;
  if (typeof value !== "object" || value === null) return value;
  if (parents.includes(value)) return "(circular)";
  const isRepeat = budget.isRepeat(value) || context.isRepeat;
  if (!budget.hasRoomFor(value, isRepeat)) return TOO_LARGE;
  return plainObject(value, { parents: [...parents, value], isRepeat, budget });
}

function plainObject(value: object, within: ConvertContext): unknown {
  const inside = (part: unknown): unknown => toPlain(part, within);
  if (value instanceof Date) return Number.isNaN(value.getTime()) ? null : value.toISOString();
  if (value instanceof RegExp) return String(value);
  if (value instanceof Error) return plainError(value, inside);
  if (value instanceof ArrayBuffer) return Buffer.from(value).toString("base64");
  if (ArrayBuffer.isView(value))
    return Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("base64");
  if (value instanceof Set) return [...value].map(inside);
  if (value instanceof Map) {
    const pairs = [...value].map(([key, part]): [unknown, unknown] => [inside(key), inside(part)]);
    return pairs.every(([key]) => typeof key === "string") ? Object.fromEntries(pairs) : pairs;
  }
  if (Array.isArray(value)) return value.map(inside);
  return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, inside(part)]));
}

function plainError(error: Error, inside: (part: unknown) => unknown): unknown {
  const { cause, message, name } = error;
  const code = (error as NodeJS.ErrnoException).code;
  return {
    name,
    message,
    ...(code === undefined ? {} : { code }),
    ...(cause === undefined ? {} : { cause: inside(cause) }),
  };
}
