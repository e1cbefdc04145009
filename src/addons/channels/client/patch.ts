/** An operation of RFC 6902. The server sends only `add`, `replace` and `remove`. */
export interface Operation {
  readonly op: string;
  readonly path: string;
  readonly value?: unknown;
}

/**
 * Returns the patched value, which shares its unchanged parts with the old one. `immutable-json-patch` would add a tenth to the
 * bundle, and ignores a `replace` or `remove` of a missing path.
 *
 * @throws if the patch does not fit the value
 */
export function applyPatch(value: unknown, operations: readonly Operation[]): unknown {
  return operations.reduce(
    (part, operation) => apply(part, operation.path.split("/").slice(1), operation),
    value,
  );
}

function apply(part: unknown, [token, ...rest]: readonly string[], operation: Operation): unknown {
  if (token === undefined) return operation.value;
  const key = token.replaceAll("~1", "/").replaceAll("~0", "~");
  const op = rest.length > 0 ? "replace" : operation.op;
  const parent = part as Record<string, unknown>;
  const fits = op === "add" || ((op === "replace" || op === "remove") && Object.hasOwn(parent, key));
  const index = Array.isArray(part) && key === "-" ? part.length : Number(key);
  if (!fits || typeof part !== "object" || part === null || (Array.isArray(part) && !(index <= part.length)))
    throw new Error(`Cannot ${operation.op} ${operation.path}.`);
  const children = op === "remove" ? [] : [apply(parent[key], rest, operation)];
  if (Array.isArray(part))
    return part.slice(0, index).concat(children, part.slice(op === "add" ? index : index + 1));
  // A computed key, unlike an assignment, treats `__proto__` as an ordinary property.
  const copy = { ...parent, [key]: children[0] };
  if (op === "remove") delete copy[key];
  return copy;
}
