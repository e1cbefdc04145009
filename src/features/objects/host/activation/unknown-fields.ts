import { getOrCreate } from "../../../../kernel/collections/get-or-create.ts";
import type { Value } from "../../../../kernel/values/value.ts";
import { encodeState } from "./record.ts";

/** A value that a declared field refuses or passes on. */
const PROBE = -(2n ** 63n);
/** Items of a list are compared to this depth, which also ends cycles. */
const MATCH_DEPTH = 4;

type Dropped = readonly [holder: object, name: string, value: unknown];

/**
 * Puts back the fields that a schema dropped because it does not know them: those whose value makes no difference to it. So a
 * field that it declares, and that its transform renames or removes, stays out.
 *
 * @param givesOutput whether the schema turns a state into `output`. Throws if it refuses the state
 */
export function withUnknownFields(
  output: Value,
  input: Value,
  givesOutput: (state: Value) => boolean,
): Value {
  const restore = (valueFor: (field: Dropped) => unknown, names: readonly string[]): Value => {
    const included = new Set(names);
    for (const field of dropped) {
      const plain = { value: valueFor(field), enumerable: true, configurable: true };
      if (included.has(field[1])) Object.defineProperty(field[0], field[1], plain);
      else Reflect.deleteProperty(field[0], field[1]);
    }
    return encodeState(state);
  };
  const areIgnored = (names: readonly string[]): boolean => {
    try {
      return givesOutput(restore(() => PROBE, names));
    } catch {
      return false;
    }
  };
  const state = output.mutableCopy();
  const dropped = [...droppedFields(state, input.mutableCopy(), new Set())];
  if (dropped.length === 0) return output;
  const names = [...new Set(dropped.map(([, name]) => name))];
  return restore(
    ([, , value]) => value,
    areIgnored(names) ? names : names.filter((name) => areIgnored([name])),
  );
}

function* droppedFields(output: unknown, input: unknown, seen: Set<unknown>): Iterable<Dropped> {
  if (!isObject(output) || !isObject(input) || seen.has(output)) return;
  seen.add(output);
  if (output instanceof Map && input instanceof Map)
    for (const [key, part] of output) yield* droppedFields(part, input.get(key), seen);
  else if (isList(output) && isList(input)) {
    for (const [item, before] of pairsOf([...output], [...input])) yield* droppedFields(item, before, seen);
  } else if (!isList(output) && !isList(input))
    for (const [name, value] of Object.entries(input))
      if (Object.hasOwn(output, name)) yield* droppedFields(Reflect.get(output, name), value, seen);
      else yield [output, name, value];
}

/**
 * Pairs each item with the one that it was made from. A transform may have sorted, filtered or changed them. An item whose origin
 * is in doubt gets none, because another item's fields would be worse than none.
 */
function pairsOf(items: readonly unknown[], originals: readonly unknown[]): (readonly [unknown, unknown])[] {
  // Comparing each item with all originals would take quadratic time.
  const [field = ""] = Object.entries(Object(items[0])).find(([, part]) => !isObject(part)) ?? [];
  const byField = new Map<unknown, number[]>();
  for (const [index, other] of originals.entries())
    getOrCreate(byField, Object(other)[field], () => []).push(index);
  const originsOf = (item: unknown): number[] =>
    [...new Set([Object(item)[field], undefined])]
      .flatMap((value) => byField.get(value) ?? [])
      .filter((index) => agree(item, originals[index]));
  const isKept = (index: number): boolean => agree(items[index], originals[index]);
  const keepsOrder =
    items.length === originals.length &&
    items.every((item, index) => isKept(index) || originsOf(item).every(isKept));
  return items.flatMap((item, index) => {
    const [origin, second] = keepsOrder || !isObject(item) ? [index] : originsOf(item);
    return origin === undefined || second !== undefined ? [] : [[item, originals[origin]] as const];
  });
}

/** True if no field that both have differs. */
function agree(a: unknown, b: unknown, depth = MATCH_DEPTH): boolean {
  if (!isObject(a) || !isObject(b)) return b === undefined || Object.is(a, b) || ArrayBuffer.isView(a);
  if (a instanceof Date) return Object.is(a.valueOf(), b.valueOf());
  return (
    depth === 0 || Object.entries(a).every(([name, part]) => agree(part, Reflect.get(b, name), depth - 1))
  );
}

function isObject(value: unknown): value is object {
  return typeof value === "object" && value !== null && !ArrayBuffer.isView(value);
}

function isList(value: object): value is unknown[] | Set<unknown> {
  return Array.isArray(value) || value instanceof Set;
}
