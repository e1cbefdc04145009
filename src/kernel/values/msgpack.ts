import { Packr, Unpackr } from "msgpackr";
import { MalformedError } from "../errors/malformed.ts";

// Plain MessagePack, without msgpackr's records (which it reads with generated code), classes and references. Values that would
// need these features are encoded as plain trees, and decoded by code that validates everything.
const plain = {
  useRecords: false,
  mapsAsObjects: true,
  moreTypes: false,
  structuredClone: false,
  useToJSON: false,
} as const;
const packr = new Packr({ ...plain, variableMapSize: true });
const unpackr = new Unpackr(plain);

/** Encodes null, undefined, booleans, numbers (-0 as 0), 64-bit bigints, strings, Uint8Arrays, arrays and plain objects. */
export function pack(tree: unknown): Uint8Array {
  return packr.pack(tree);
}

/**
 * Decodes one value, which must span all of `bytes`. Byte arrays in the result are views of `bytes`.
 *
 * @throws MalformedError and no other error, for any input. Memory and time are proportional to the input's length.
 */
export function unpack(bytes: Uint8Array): unknown {
  const end = scan(bytes, 0);
  if (Math.abs(end) !== bytes.length) throw new MalformedError("bytes after the end of a value");
  try {
    // Without a view, msgpackr would add a property to the caller's array, and would return Buffers if given a Buffer.
    return end < 0 ? unpackKeepingBom(plainView(bytes)) : unpackr.unpack(plainView(bytes));
  } catch (error) {
    // After the scan, the only remaining failure is a stack overflow from deep nesting.
    throw new MalformedError("a value that cannot be decoded", { cause: error });
  }
}

/**
 * Decodes the rare value that has a long string starting with U+FEFF. Without its optional native addon, msgpackr reads long
 * strings with a `TextDecoder` that drops this character. So containers and strings are decoded here, other leaves by msgpackr.
 *
 * @param bytes already validated by `scan`
 */
function unpackKeepingBom(bytes: Uint8Array): unknown {
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  let position = 0;
  const read = (): unknown => {
    const start = position;
    const token = bytes[start] as number;
    const isFixed = token >= 0x80 && token < 0xc0;
    if (!isFixed && (token < 0xd9 || token > 0xdf)) {
      position = skipValue(bytes, start);
      return unpackr.unpack(bytes.subarray(start, position));
    }
    const size = isFixed ? 0 : (HEADER_BYTES[token - 0xc0] as number);
    const length = isFixed ? token & (token < 0xa0 ? 0x0f : 0x1f) : readLength(bytes, start + 1, size);
    position += 1 + size;
    if (token >= 0xa0 && token < 0xdc) {
      position += length;
      return buffer.toString(undefined, position - length, position);
    }
    if (token >= 0x90 && token < 0xde) return Array.from({ length }, read);
    return Object.fromEntries(Array.from({ length }, () => [asKey(read()), read()]));
  };
  return read();
}

/** Converts a map key to a string in the same way as msgpackr. */
export function asKey(key: unknown): string {
  if (typeof key === "object" && key !== null) throw new MalformedError("a key that is not a string");
  return key === "__proto__" ? "__proto_" : String(key);
}

/** Returns a new view as a plain Uint8Array, which is also faster to send within a value than a Buffer. */
export function plainView(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Returns the same bytes as a plain Uint8Array. Its `subarray` is faster than that of a Buffer, which calls into C++. */
export function asPlain(bytes: Uint8Array): Uint8Array {
  return bytes.constructor === Uint8Array ? bytes : plainView(bytes);
}

/**
 * Returns the end offset of the value that begins at `start`, and rejects anything that `pack` does not write. This must run
 * before msgpackr, which trusts its input: it compiles functions from record keys, follows offsets, and allocates by the lengths
 * in headers.
 */
export function skipValue(bytes: Uint8Array, start: number): number {
  return Math.abs(scan(bytes, start));
}

/**
 * Like `skipValue`, but the result is negated if a string of 32 bytes or more starts with U+FEFF. msgpackr keeps it in shorter
 * strings.
 */
function scan(bytes: Uint8Array, start: number): number {
  let sign = 1;
  const end = bytes.length;
  let position = start;
  let pending = 1;
  while (pending > 0) {
    // Each value takes at least one byte, so headers cannot announce more values than there are bytes left.
    if (pending > end - position) throw truncatedError();
    pending -= 1;
    const token = bytes[position] as number;
    position += 1;
    if (token < 0x80 || token >= 0xe0) continue;
    if (token < 0x90) pending += (token & 0x0f) * 2;
    else if (token < 0xa0) pending += token & 0x0f;
    else if (token < 0xc0) position += token & 0x1f;
    else {
      const size = HEADER_BYTES[token - 0xc0] as number;
      if (size > end - position) throw size === REFUSED ? unsupportedType(token) : truncatedError();
      const head = position;
      position += size;
      if (token === UNDEFINED && bytes[head] !== 0) throw unsupportedType(token);
      if (token < 0xc4 || (token > 0xc6 && token < 0xd9)) continue;
      const length = readLength(bytes, head, size);
      if (bytes[position] === 0xef && isTextWithBom(bytes, token, position)) sign = -1;
      if (token < 0xdc) position += length;
      else pending += token < 0xde ? length : length * 2;
    }
  }
  if (position > end) throw truncatedError();
  return sign * position;
}

function isTextWithBom(bytes: Uint8Array, token: number, at: number): boolean {
  return token >= 0xd9 && token < 0xdc && bytes[at + 1] === 0xbb && bytes[at + 2] === 0xbf;
}

/** Reads a big-endian unsigned integer of 1, 2 or 4 bytes. */
export function readLength(bytes: Uint8Array, head: number, size: number): number {
  const first = bytes[head] as number;
  if (size === 1) return first;
  const second = first * 0x100 + (bytes[head + 1] as number);
  if (size === 2) return second;
  return second * 0x1_0000 + (bytes[head + 2] as number) * 0x100 + (bytes[head + 3] as number);
}

export function truncatedError(): MalformedError {
  return new MalformedError("a truncated value");
}

function unsupportedType(token: number): MalformedError {
  return new MalformedError(`a value of an unsupported type, 0x${token.toString(16)}`);
}

/** The token (fixext 1) that encodes undefined, with extension type 0. */
export const UNDEFINED = 0xd4;
const REFUSED = Number.POSITIVE_INFINITY;
const no = REFUSED;
/** For each token from 0xc0 to 0xdf: the size in bytes of the number or length prefix that follows it. */
export const HEADER_BYTES: readonly number[] = [
  ...[0, no, 0, 0], // nil, never used, false, true
  ...[1, 2, 4], // bin 8, 16 and 32
  ...[no, no, no], // ext
  ...[4, 8, 1, 2, 4, 8, 1, 2, 4, 8], // float 32 and 64, uint 8 to 64, int 8 to 64
  ...[2, no, no, no, no], // fixext: undefined, then others
  ...[1, 2, 4, 2, 4, 2, 4], // str 8 to 32, array 16 and 32, map 16 and 32
];
