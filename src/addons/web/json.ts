import { ExpansionBudget } from "./expansion-budget.ts";

/**
 * Converts a cluster value to JSON-compatible data. Types that JSON lacks become an object with one key that starts with a dollar
 * sign: `$bigint`, `$bytes` (base64), `$date`, `$map`, `$set`, `$number` (NaN and the infinities), `$error`. `$deep` and `$large`
 * mark omitted parts. Undefined becomes null.
 */
export function toJson(value: unknown): unknown {
  return convert(value, { depth: 0, isRepeat: false, parents: new Set(), budget: new ExpansionBudget() });
}

/** Cluster values may be cyclic, or nested deeper than JSON parsers accept. Such parts are replaced by `$deep`. */
const MAX_JSON_DEPTH = 200;
const TOO_DEEP = { $deep: true };
/** Replaces a repeated reference whose expansion would make the output too large. */
const TOO_LARGE = { $large: true };

interface ConvertContext {
  readonly depth: number;
  /** True inside an object that has already been written once. */
  readonly isRepeat: boolean;
  readonly parents: Set<object>;
  readonly budget: ExpansionBudget;
}

function convert(value: unknown, context: ConvertContext): unknown {
  switch (typeof value) {
    case "string":
      return context.isRepeat && !context.budget.hasRoomForText(value) ? TOO_LARGE : value.toWellFormed();
    case "boolean":
      return value;
    case "number":
      return Number.isFinite(value) ? value : { $number: String(value) };
    case "bigint":
      return convertBigint(value.toString(), context);
    case "object":
      return value === null ? null : convertObject(value, context);
    default:
      return null;
  }
}

function convertBigint(text: string, { isRepeat, budget }: ConvertContext): unknown {
  return isRepeat && !budget.hasRoomForText(text) ? TOO_LARGE : { $bigint: text };
}

function convertObject(value: object, { depth, parents, budget, ...context }: ConvertContext): unknown {
  if (depth >= MAX_JSON_DEPTH || parents.has(value)) return TOO_DEEP;
  const isRepeat = budget.isRepeat(value) || context.isRepeat;
  if (!budget.hasRoomFor(value, isRepeat)) return TOO_LARGE;
  if (value instanceof Date) return { $date: Number.isNaN(value.getTime()) ? null : value.toISOString() };
  if (ArrayBuffer.isView(value)) return { $bytes: base64(value.buffer, value.byteOffset, value.byteLength) };
  if (value instanceof ArrayBuffer) return { $bytes: base64(value, 0, value.byteLength) };
  parents.add(value);
  const inner = (part: unknown): unknown => convert(part, { depth: depth + 1, isRepeat, parents, budget });
  const converted = convertChildren(value, inner);
  parents.delete(value);
  return converted;
}

function convertChildren(value: object, inner: (part: unknown) => unknown): unknown {
  // `Array.from` visits holes, which `map` would skip.
  if (Array.isArray(value)) return Array.from(value, inner);
  if (value instanceof Map) return { $map: Array.from(value, ([key, of]) => [inner(key), inner(of)]) };
  if (value instanceof Set) return { $set: Array.from(value, inner) };
  if (value instanceof Error) return { $error: { name: value.name, message: value.message } };
  // `Object.fromEntries` preserves an own `__proto__` key, which assignment would lose.
  return Object.fromEntries(Object.entries(value).map(([key, part]) => [key.toWellFormed(), inner(part)]));
}

function base64(buffer: ArrayBufferLike, offset: number, length: number): string {
  return Buffer.from(buffer, offset, length).toString("base64");
}
