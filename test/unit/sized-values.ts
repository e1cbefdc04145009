/** The whole numbers from `first` to `last`. */
export function range(first: number, last: number): number[] {
  return listOf(last - first + 1, (index) => first + index);
}

function listOf<T>(length: number, item: (index: number) => T): T[] {
  const list: T[] = [];
  for (let index = 0; index < length; index += 1) list.push(item(index));
  return list;
}

/** Every byte value occurs, and each length starts with another, so that content can look like any header. */
function bytesOf(length: number): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(length);
  for (let index = 0; index < length; index += 1) bytes[index] = length + index;
  return bytes;
}

const textOf = (length: number): string => "".padEnd(length, "abcdefg");

function objectOf(length: number): object {
  const object: Record<string, number> = {};
  for (let index = 0; index < length; index += 1) object[`k${index}`] = index % 5;
  return object;
}

/** Makes each kind of value at a given length. */
type Kinds = Readonly<Record<string, (length: number) => unknown>>;

/** These are one run of bytes, and cheap at any length. */
export const FLAT_KINDS = {
  "ASCII text": textOf,
  "text that ends in an accent": (length) => `${textOf(length)}é`,
  "text of three-byte characters": (length) => "€".repeat(length),
  "text of surrogate pairs": (length) => "😀".repeat(length >> 1) + textOf(length % 2),
  "text after U+FEFF": (length) => `\ufeff${textOf(length)}`,
  key: (length) => ({ [textOf(length)]: 1 }),
  Buffer: (length) => Buffer.from(bytesOf(length)),
  Uint8Array: bytesOf,
  ArrayBuffer: (length) => bytesOf(length).buffer,
  DataView: (length) => new DataView(bytesOf(length + 1).buffer, 1),
  Int16Array: (length) => new Int16Array(bytesOf(2 * length).buffer),
  bigint: (length) => (-2n) ** BigInt(length),
  RegExp: (length) => new RegExp(textOf(length), "g"),
  Error: (length) => Object.assign(new TypeError(textOf(length)), { stack: "" }),
} satisfies Kinds;

const MIXED = [true, null, undefined, -1, 200, -200, 0.5, "", "é", 1n];

const CONTAINER_KINDS = {
  "array of small numbers": (length) => listOf(length, (index) => (length + index) % 128),
  "mixed array": (length) => listOf(length, (index) => MIXED[(length + index) % MIXED.length]),
  "sparse array": (length) => Object.assign([], { [length]: 1 }),
  object: objectOf,
  Map: (length) => new Map(listOf(length, (index) => [index, true])),
  Set: (length) => new Set(range(1, length)),
  "boxed string": (length) => Object(textOf(length)),
} satisfies Kinds;

export const KINDS = { ...FLAT_KINDS, ...CONTAINER_KINDS };
