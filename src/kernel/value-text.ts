// The global `Buffer` is a getter, which each use would call.
import { Buffer } from "node:buffer";

const FIXSTR = 0xa0;
const STR_8 = 0xd9;
const STR_16 = 0xda;

// Fast path for strings, which many messages are. It uses the same format as the general encoder, in a fraction of the time.

/**
 * Encodes a string as MessagePack.
 *
 * @param text must be well-formed Unicode
 */
export function packText(text: string): Uint8Array {
  const length = Buffer.byteLength(text);
  const header = length < 32 ? 1 : headerBytes(length);
  const packed = Buffer.allocUnsafe(header + length);
  if (header === 1) packed[0] = FIXSTR + length;
  else writeHeader(packed, header, length);
  // ASCII text is simply copied.
  packed.write(text, header, length, length === text.length ? "latin1" : "utf8");
  return packed;
}

/** Decodes the byte range as a string. Returns undefined unless the range holds exactly one string. */
export function readText(bytes: Uint8Array, start: number, end: number): string | undefined {
  const length = end - start;
  const token = bytes[start];
  if (token !== STR_8 && token !== STR_16 && token !== FIXSTR + length - 1) return undefined;
  const header = length <= 32 && token < STR_8 ? 1 : checkedHeaderSize(bytes, start, length, token === STR_8);
  return header > 0 ? Buffer.prototype.utf8Slice.call(bytes, start + header, end) : undefined;
}

/** Returns the size of the header, or 0 if the length that it declares does not match the range. */
function checkedHeaderSize(bytes: Uint8Array, start: number, length: number, isShort: boolean): number {
  if (isShort) return bytes[start + 1] === length - 2 ? 2 : 0;
  return (bytes[start + 1] as number) * 256 + (bytes[start + 2] as number) === length - 3 ? 3 : 0;
}

function headerBytes(length: number): number {
  return length < 0x100 ? 2 : length < 0x10000 ? 3 : 5;
}

function writeHeader(packed: Buffer, header: number, length: number): void {
  packed[0] = STR_8 + ((header - 1) >> 1);
  if (header === 2) packed[1] = length;
  else packed.writeUIntBE(length, 1, header - 1);
}
