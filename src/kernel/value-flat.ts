const FIXSTR = 0xa0;
const STR_8 = 0xd9;
const STR_16 = 0xda;
const BIN_8 = 0xc4;
const BIN_16 = 0xc5;

// Fast path for strings and byte arrays, which most messages are. It uses the same format as the general encoder, in a fraction
// of the time.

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
  else writeHeader(packed, header, length, STR_8);
  packed.write(text, header);
  return packed;
}

export function packBytes(bytes: Uint8Array): Uint8Array {
  const { length } = bytes;
  const header = headerBytes(length);
  const packed = Buffer.allocUnsafe(header + length);
  writeHeader(packed, header, length, BIN_8);
  packed.set(bytes, header);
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

/** Returns a view of the byte array encoded in the range, or undefined unless the range holds exactly one byte array. */
export function viewBytes(bytes: Uint8Array, start: number, end: number): Uint8Array | undefined {
  const token = bytes[start];
  if (token !== BIN_8 && token !== BIN_16) return undefined;
  const header = checkedHeaderSize(bytes, start, end - start, token === BIN_8);
  // `subarray` would take twice as long on a `Buffer`.
  return header > 0
    ? new Uint8Array(bytes.buffer, bytes.byteOffset + start + header, end - start - header)
    : undefined;
}

/** Returns the size of the header, or 0 if the length that it declares does not match the range. */
function checkedHeaderSize(bytes: Uint8Array, start: number, length: number, isShort: boolean): number {
  if (isShort) return bytes[start + 1] === length - 2 ? 2 : 0;
  return (bytes[start + 1] as number) * 256 + (bytes[start + 2] as number) === length - 3 ? 3 : 0;
}

function headerBytes(length: number): number {
  return length < 0x100 ? 2 : length < 0x10000 ? 3 : 5;
}

/** @param for8 the token for a 1-byte length; the next two tokens are for 2-byte and 4-byte lengths */
function writeHeader(packed: Buffer, header: number, length: number, for8: number): void {
  packed[0] = for8 + ((header - 1) >> 1);
  if (header === 2) packed[1] = length;
  else packed.writeUIntBE(length, 1, header - 1);
}
