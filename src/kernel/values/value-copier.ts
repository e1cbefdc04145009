import { types } from "node:util";
import { defineOwn, errorWithoutStack } from "./graph-decoder.ts";
import { copyBytes, isBuffer } from "./value-bytes.ts";

type Part = Record<string | number, unknown>;

/** A property or item that holds an object. `next` is another one that holds the same object. */
interface Reference<Holder> {
  readonly holder: Holder;
  readonly key: string | number;
  readonly next: Reference<Holder> | undefined;
}

/** A part that each copy needs its own version of. It refers to other such parts by their index. */
interface OwnPart {
  readonly create: (source: never) => object;
  readonly source: unknown;
  readonly isFrozen: boolean;
  readonly holders: Reference<number> | undefined;
  /** The array that a Map or Set is filled from, which keeps the order of keys that are copied. */
  readonly items: number | undefined;
}

/** Sizes in V8. */
const OWN_PART_BYTES = 96;
const REFERENCE_BYTES = 48;

/**
 * Copies a decoded value for each of its readers. A copy has its own version of each part that is not frozen, and of each part
 * that leads to one. All copies share the rest. Shared references and cycles within a copy are those of the original.
 */
export class ValueCopier {
  /** The root is first. */
  readonly #parts: readonly OwnPart[];
  /** The memory that the copier takes in addition to the decoded value. */
  readonly overheadBytes: number;

  /** @param original a decoded value that is not deeply frozen. The copier takes it over, so no reader may get it */
  constructor(original: object) {
    const indexes = new Map([[original, 0]]);
    const own = (part: object): number => indexes.get(part) ?? indexes.set(part, indexes.size).size - 1;
    const references = new Map<object, Reference<object> | undefined>([[original, undefined]]);
    const itemsOf = new Map<object, number>();
    const note = (holder: object, key: string | number, part: unknown): void => {
      if (typeof part === "object" && part !== null)
        references.set(part, { holder, key, next: references.get(part) });
    };
    // Both loops also visit what they add. Recursion could overflow the stack on a long chain of shared references.
    for (const part of references.keys()) {
      const isFrozen = !Object.isExtensible(part);
      if (!isFrozen) own(part);
      if (Array.isArray(part)) for (let at = 0; at < part.length; at += 1) note(part, at, part[at]);
      else if (isFrozen) for (const key of Object.keys(part)) note(part, key, (part as Part)[key]);
      else if (part instanceof Error)
        for (const key of Object.getOwnPropertyNames(part)) note(part, key, part[key as keyof Error]);
      else if (part instanceof Map || part instanceof Set) {
        const items = part instanceof Map ? [...part.keys(), ...part.values()] : [...part];
        references.set(items, undefined);
        itemsOf.set(part, own(items));
      }
    }
    const parts: OwnPart[] = [];
    for (const part of indexes.keys()) {
      let holders: OwnPart["holders"];
      for (let at = references.get(part); at !== undefined; at = at.next)
        holders = { holder: own(at.holder), key: at.key, next: holders };
      const [create, source] = shallowCopierOf(part);
      parts.push({ create, source, isFrozen: !Object.isExtensible(part), holders, items: itemsOf.get(part) });
    }
    // Mailboxes keep a copier for each message, so release the parts that copies replace, and the array's spare capacity.
    this.overheadBytes = parts.length * OWN_PART_BYTES;
    for (const { holders } of parts)
      for (let at = holders; at !== undefined; at = at.next) {
        ((parts[at.holder] as OwnPart).source as Part)[at.key] = null;
        this.overheadBytes += REFERENCE_BYTES;
      }
    this.#parts = parts.slice();
  }

  copy(): unknown {
    const parts = this.#parts;
    const copies = parts.map(({ create, source }) => create(source as never));
    // A holder already has the key as its own, so even `__proto__` is safe to assign.
    for (let index = 0; index < parts.length; index += 1)
      for (let at = parts[index]?.holders; at !== undefined; at = at.next)
        (copies[at.holder] as Part)[at.key] = copies[index];
    for (let index = 0; index < parts.length; index += 1) {
      const { isFrozen, items } = parts[index] as OwnPart;
      if (isFrozen) Object.freeze(copies[index]);
      else if (items !== undefined) fill(copies[index], copies[items] as unknown[]);
    }
    return copies[0];
  }
}

function fill(collection: unknown, items: readonly unknown[]): void {
  const size = items.length / 2;
  if (collection instanceof Map)
    for (let at = 0; at < size; at += 1) collection.set(items[at], items[size + at]);
  else for (const item of items) (collection as Set<unknown>).add(item);
}

const COPY = {
  array: (array: unknown[]) => array.slice(),
  // V8 freezes the result of a spread slowly.
  object: (object: object) => Object.assign({}, object),
  objectWithInheritedKey: (object: object) => ({ ...object }),
  dictionary: (object: object) => Object.assign(Object.create(null) as object, object),
  date: (timeMs: number) => new Date(timeMs),
  collection: (isMap: boolean) => (isMap ? new Map() : new Set()),
  bytes: (bytes: Uint8Array) => copyBytes(bytes, isBuffer(bytes)),
  other(part: object): object {
    if (part instanceof RegExp) return new RegExp(part);
    // A decoded view covers its whole buffer.
    if (ArrayBuffer.isView(part))
      return Reflect.construct(part.constructor, [part.buffer.slice(0)]) as object;
    if (types.isArrayBuffer(part)) return part.slice(0);
    if (!(part instanceof Error)) return Object(part.valueOf()) as object;
    const error = errorWithoutStack(Object.getPrototypeOf(part).constructor);
    for (const [key, { enumerable }] of Object.entries(Object.getOwnPropertyDescriptors(part)))
      defineOwn(error, key, part[key as keyof Error], enumerable === true);
    return error;
  },
};

/** The source is never frozen. */
function shallowCopierOf(part: object): [create: OwnPart["create"], source: unknown] {
  if (Array.isArray(part)) return [COPY.array, part.slice()];
  if (part instanceof Uint8Array) return [COPY.bytes, part];
  if (part instanceof Map || part instanceof Set) return [COPY.collection, part instanceof Map];
  if (Object.isExtensible(part)) return types.isDate(part) ? [COPY.date, part.getTime()] : [COPY.other, part];
  if (Object.getPrototypeOf(part) === null) return [COPY.dictionary, COPY.dictionary(part)];
  const hasInheritedKey = Object.keys(part).some((key) => key in Object.prototype);
  const create = hasInheritedKey ? COPY.objectWithInheritedKey : COPY.object;
  return [create, create(part)];
}
