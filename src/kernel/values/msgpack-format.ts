import { MalformedError } from "../errors/malformed.ts";

/** Returns a new view as a plain Uint8Array, which is also faster to send within a value than a Buffer. */
export function plainView(bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Returns the same bytes as a plain Uint8Array. Its `subarray` is faster than that of a Buffer, which calls into C++. */
export function asPlain(bytes: Uint8Array): Uint8Array {
  return bytes.constructor === Uint8Array ? bytes : plainView(bytes);
}

/** Returns the end offset of the value that begins at `start`, and rejects anything that `pack` does not write. */
export function skipValue(bytes: Uint8Array, start: number): number {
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
      if (token < 0xdc) position += length;
      else pending += token < 0xde ? length : length * 2;
    }
  }
  if (position > end) throw truncatedError();
  return position;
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

export function unsupportedType(token: number): MalformedError {
  return new MalformedError(`a value of an unsupported type, 0x${token.toString(16)}`);
}

/** The widest header of a string. One with a lone surrogate always has it, so that readers need not search other strings. */
export const STR_32 = 0xdb;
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
