import { ExpansionBudget } from "./expansion-budget.ts";

/**
 * Converts a cluster value to JSON-compatible data. Types that JSON lacks become an object with one key that starts with a dollar
 * sign: `$bigint`, `$bytes` (base64), `$date`, `$map`, `$set`, `$number` (NaN and the infinities), `$error`. `$deep` and `$large`
 * mark omitted parts. Undefined becomes null.
 */
export function toJson(value: unknown): unknown {
  return convert(value, { isRepeat: false, parents: [], budget: new ExpansionBudget() });
}

/** Cluster values may be cyclic, or nested deeper than JSON parsers accept. Such parts are replaced by `$deep`. */
const MAX_JSON_DEPTH = 200;
const TOO_DEEP = { $deep: true };
/** Replaces a repeated reference whose expansion would make the output too large. */
const TOO_LARGE = { $large: true };
const DATA_PROPERTY = { configurable: true, enumerable: true, writable: true };

interface ConvertContext {
  /** True inside an object that has already been written once. */
  readonly isRepeat: boolean;
  readonly parents: object[];
  readonly budget: ExpansionBudget;
}

function convert(value: unknown, context: ConvertContext): unknown {
  switch (typeof value) {
    case "string":
      return context.isRepeat && !context.budget.hasRoomForText(value) ? TOO_LARGE : value;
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

function convertObject(value: object, context: ConvertContext): unknown {
  const { parents, budget } = context;
  if (parents.length >= MAX_JSON_DEPTH) return TOO_DEEP;
  const isRepeat = budget.isRepeat(value) || context.isRepeat;
  if (isRepeat && parents.includes(value)) return TOO_DEEP;
  if (!budget.hasRoomFor(value, isRepeat)) return TOO_LARGE;
  if (value instanceof Date) return { $date: Number.isNaN(value.getTime()) ? null : value.toISOString() };
  if (ArrayBuffer.isView(value)) return { $bytes: base64(value.buffer, value.byteOffset, value.byteLength) };
  if (value instanceof ArrayBuffer) return { $bytes: base64(value, 0, value.byteLength) };
  parents.push(value);
  const converted = convertChildren(value, { isRepeat, parents, budget });
  parents.pop();
  return converted;
}

function convertChildren(value: object, context: ConvertContext): unknown {
  const inner = (part: unknown): unknown => convert(part, context);
  // `Array.from` visits holes, which `map` would skip.
  if (Array.isArray(value)) return Array.from(value, inner);
  if (value instanceof Map) return { $map: Array.from(value, ([key, of]) => [inner(key), inner(of)]) };
  if (value instanceof Set) return { $set: Array.from(value, inner) };
  if (value instanceof Error) return { $error: { name: value.name, message: value.message } };
  const converted: Record<string, unknown> = {};
  for (const key of Object.keys(value)) {
    const part = inner((value as Record<string, unknown>)[key]);
    // Assignment would lose a key such as `__proto__`. `Object.fromEntries` would keep it, but is several times slower.
    if (key in converted) Object.defineProperty(converted, key, { ...DATA_PROPERTY, value: part });
    else converted[key] = part;
  }
  return converted;
}

function base64(buffer: ArrayBufferLike, offset: number, length: number): string {
  return Buffer.from(buffer, offset, length).toString("base64");
}
