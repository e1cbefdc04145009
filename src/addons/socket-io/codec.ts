import { isAnyArrayBuffer } from "node:util/types";

type Path = readonly string[];

/**
 * Encodes an operation as one line of JSON. Like Socket.IO's parser, it calls `toJSON` and keeps binary values, which travel beside
 * the JSON with their paths.
 *
 * @throws for a cyclic value or a bigint
 */
export function encode(operation: readonly unknown[]): string {
  if (!hasBinary(operation)) return JSON.stringify(operation);
  const binaries: [Path, string][] = [];
  return JSON.stringify({ operation: withoutBinary(operation, [], binaries), binaries });
}

/** Binary values come back as `Buffer`s. */
export function decode<T extends readonly unknown[]>(line: string): T {
  const parsed = JSON.parse(line) as T | { operation: T; binaries: [Path, string][] };
  if (!("binaries" in parsed)) return parsed;
  for (const [path, base64] of parsed.binaries) {
    let parent: object = parsed.operation;
    for (const key of path.slice(0, -1)) parent = Object.getOwnPropertyDescriptor(parent, key)?.value;
    Object.defineProperty(parent, path.at(-1) ?? "", { value: Buffer.from(base64, "base64") });
  }
  return parsed.operation;
}

function hasBinary(value: unknown, isConverted = false): boolean {
  if (typeof value !== "object" || value === null) return false;
  if (Array.isArray(value)) {
    for (const item of value) if (hasBinary(item)) return true;
    return false;
  }
  if (ArrayBuffer.isView(value) || value instanceof ArrayBuffer) return true;
  if (!isConverted && hasToJson(value)) return hasBinary(value.toJSON(), true);
  for (const key in value) if (hasBinary((value as Record<string, unknown>)[key])) return true;
  return false;
}

function withoutBinary(value: unknown, path: Path, binaries: [Path, string][], isConverted = false): unknown {
  if (!hasBinary(value, isConverted)) return value;
  if (ArrayBuffer.isView(value) || isAnyArrayBuffer(value)) {
    const bytes = ArrayBuffer.isView(value)
      ? Buffer.from(value.buffer, value.byteOffset, value.byteLength)
      : Buffer.from(value);
    return binaries.push([path, bytes.toString("base64")]);
  }
  if (Array.isArray(value))
    return value.map((item, index) => withoutBinary(item, [...path, `${index}`], binaries));
  if (!isConverted && hasToJson(value as object))
    return withoutBinary((value as Date).toJSON(), path, binaries, true);
  const fields = Object.entries(value as object).filter(([, field]) => typeof field !== "function");
  return Object.fromEntries(
    fields.map(([key, field]) => [key, withoutBinary(field, [...path, key], binaries)]),
  );
}

function hasToJson(value: object): value is { toJSON(): unknown } {
  return typeof (value as { toJSON?: unknown }).toJSON === "function";
}

/** Leaves out the fields that cannot be encoded, so that one cyclic field of `socket.data` does not fail a whole request. */
export function encodableFields(value: unknown): unknown {
  const isEncodable = (field: unknown): boolean => {
    try {
      return encode([field]) !== "";
    } catch {
      return false;
    }
  };
  return isEncodable(value)
    ? value
    : Object.fromEntries(Object.entries(Object(value)).filter(([, field]) => isEncodable(field)));
}
