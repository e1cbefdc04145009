/** The fields of an unvalidated value. Each may be missing or have any type. */
type UnknownFields<K extends string> = { readonly [P in K]?: unknown };

export function looseFields<K extends string>(value: unknown): UnknownFields<K> {
  return (isRecord(value) ? value : {}) as UnknownFields<K>;
}

export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null;
}

/** False for objects such as a Map or Date, whose content is not in their fields. */
export function isPlainObject(value: unknown): value is Record<string, unknown> {
  if (!isRecord(value)) return false;
  const prototype: unknown = Object.getPrototypeOf(value);
  // Not compared with `Object.prototype`, because test runners such as Jest have their own.
  return prototype === null || Object.getPrototypeOf(prototype) === null;
}

export function hasMethod<K extends string>(value: unknown, name: K): value is { [P in K]: () => void } {
  return isRecord(value) && typeof value[name] === "function";
}

/** Returns the value at the path, or undefined if the path does not exist. */
export function valueAt(root: unknown, path: readonly PropertyKey[]): unknown {
  return path.reduce<unknown>((value, key) => (isRecord(value) ? Reflect.get(value, key) : undefined), root);
}
