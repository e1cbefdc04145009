/** ArrayBuffer view types. The index is the type's code on the wire, so only append to this list. */
export const VIEWS = [
  Int8Array,
  Uint8Array,
  Uint8ClampedArray,
  Int16Array,
  Uint16Array,
  Int32Array,
  Uint32Array,
  Float32Array,
  Float64Array,
  BigInt64Array,
  BigUint64Array,
  DataView,
] as const;

/** Built-in error classes. The index is the class's code on the wire, so only append. All other errors are sent as `Error`. */
export const ERRORS = [
  Error,
  EvalError,
  RangeError,
  ReferenceError,
  SyntaxError,
  TypeError,
  URIError,
  AggregateError,
] as const;

/** Cache of built-in class names by prototype. Computing a name reads a function's source text, which is slow. */
const names = new WeakMap<object, string>();

/**
 * Returns the name of the built-in class with this prototype, or "" if there is none. Works across realms, because values from a
 * `vm` context have their own prototypes.
 */
export function nameOfBuiltIn(prototype: unknown): string {
  if (typeof prototype !== "object" || prototype === null) return "";
  let name = names.get(prototype);
  if (name === undefined) {
    name = computeName(prototype);
    names.set(prototype, name);
  }
  return name;
}

function computeName(prototype: object): string {
  // With `--frozen-intrinsics`, `constructor` is a getter, so read the property instead of its descriptor.
  const ctor: unknown = Object.hasOwn(prototype, "constructor") ? prototype.constructor : undefined;
  if (typeof ctor !== "function") return "";
  const isNative = Function.prototype.toString.call(ctor) === `function ${ctor.name}() { [native code] }`;
  return isNative ? ctor.name : "";
}
