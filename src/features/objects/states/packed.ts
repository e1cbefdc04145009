import { HEADER_BYTES, pack, readLength, skipValue, unpack } from "../../../kernel/values/msgpack.ts";
import { STR_32 } from "../../../kernel/values/msgpack-format.ts";
import { fromWtf8 } from "../../../kernel/values/wtf8.ts";

// MessagePack, read and written token by token. A state of 16 MiB can take a gigabyte of heap as JavaScript values, so exports
// and imports convert between bytes and JSON without building them.

/** The first byte of a `Value` that is encoded as a graph. */
export const GRAPH_PREFIX = 0xc1;

type PackedKind = "array" | "map" | "text" | "other";

/** For each kind: the first byte of its short form, the sizes that fit into that, and the first byte of its 16-bit form. */
const HEADERS = { map: [0x80, 16, 0xde], array: [0x90, 16, 0xdc], text: [0xa0, 32, 0xda] } as const;
const TEXT_8 = 0xd9;
const FLOAT_64 = 0xcb;
const MINUS_ZERO = Uint8Array.of(FLOAT_64, 0x80, 0, 0, 0, 0, 0, 0, 0);
/** Up to this size, a loop copies faster than a call into Node.js. */
const SHORT_BYTES = 48;

/** Reads well-formed MessagePack. */
export class PackedReader {
  readonly bytes: Buffer;
  at: number;

  constructor({ buffer, byteOffset, length }: Uint8Array, at = 0) {
    this.bytes = Buffer.from(buffer, byteOffset, length);
    this.at = at;
  }

  /** What comes next. */
  kind(): PackedKind {
    const token = this.bytes[this.at] as number;
    if (token < 0x80 || token >= 0xe0) return "other";
    if (token < 0xc0) return token < 0x90 ? "map" : token < 0xa0 ? "array" : "text";
    return token < TEXT_8 ? "other" : token < 0xdc ? "text" : token < 0xde ? "array" : "map";
  }

  /** Reads the header of an array, map or text. @returns the number of its items, entries or bytes */
  size(): number {
    const token = this.bytes[this.at] as number;
    this.at += 1;
    if (token < 0xc0) return token & (token < 0xa0 ? 0x0f : 0x1f);
    const length = HEADER_BYTES[token - 0xc0] as number;
    this.at += length;
    return readLength(this.bytes, this.at - length, length);
  }

  text(): string {
    const token = this.bytes[this.at];
    const size = this.size();
    this.at += size;
    if (token === STR_32) return fromWtf8(this.bytes, this.at - size, this.at);
    return this.bytes.toString(undefined, this.at - size, this.at);
  }

  /** Decodes the next value, which the caller knows to be small or flat. */
  value(): unknown {
    const start = this.at;
    const token = this.bytes[start] as number;
    if (this.kind() === "text") return this.text();
    this.skip();
    if (token < 0x80 || token >= 0xe0) return token < 0x80 ? token : token - 0x100;
    if (token === 0xc0) return null;
    if (token === 0xc2 || token === 0xc3) return token === 0xc3;
    if (token === FLOAT_64) return this.bytes.readDoubleBE(start + 1);
    if (token >= 0xcc && token <= 0xce) return readLength(this.bytes, start + 1, this.at - start - 1);
    return unpack(this.bytes.subarray(start, this.at));
  }

  /** Decodes the next value if it is no array or map. Otherwise it returns undefined, and stays in front of it. */
  primitive(): unknown {
    const kind = this.kind();
    return kind === "array" || kind === "map" ? undefined : this.value();
  }

  skip(): void {
    this.at = skipValue(this.bytes, this.at);
  }

  /** Skips these bytes if they come next. */
  skipIf(expected: Uint8Array): boolean {
    for (let index = 0; index < expected.length; index += 1)
      if (this.bytes[this.at + index] !== expected[index]) return false;
    this.at += expected.length;
    return true;
  }
}

/** Thrown by a `ByteWriter` at its limit. */
export class TooLargeError extends Error {}

/** A growing buffer outside the heap. */
export class ByteWriter {
  bytes = Buffer.allocUnsafe(256);
  length = 0;
  readonly #maxBytes: number;

  constructor(maxBytes = Number.POSITIVE_INFINITY) {
    this.#maxBytes = maxBytes;
  }

  /** The content, until the next write. */
  view(): Buffer {
    return this.bytes.subarray(0, this.length);
  }

  byte(byte: number): void {
    const at = this.#extend(1);
    this.bytes[at] = byte;
  }

  ascii(text: string): void {
    const at = this.#extend(text.length);
    if (text.length > SHORT_BYTES) this.bytes.write(text, at, "latin1");
    else for (let index = 0; index < text.length; index += 1) this.bytes[at + index] = text.charCodeAt(index);
  }

  copy(source: Uint8Array, start = 0, end = source.length): void {
    const at = this.#extend(end - start);
    if (end - start > SHORT_BYTES) this.bytes.set(source.subarray(start, end), at);
    else
      for (let index = start; index < end; index += 1)
        this.bytes[at + index - start] = source[index] as number;
  }

  /** Writes a number as MessagePack. Unlike `pack`, it keeps minus zero. */
  number(value: number): void {
    if (Object.is(value, -0)) this.copy(MINUS_ZERO);
    else if (Number.isInteger(value) && value >= -32 && value < 0x80) this.byte(value & 0xff);
    else this.copy(pack(value));
  }

  /** Begins an array, map or text whose size is not known yet. @returns the position for `close` */
  open(): number {
    return this.#extend(1);
  }

  /** Writes the same header as `pack`, and moves the content if that needs more than one byte. */
  close(at: number, kind: keyof typeof HEADERS, size: number, hasLoneSurrogate = false): void {
    const [short, shortSizes, wide] = HEADERS[kind];
    if (size < shortSizes && !hasLoneSurrogate) {
      this.bytes[at] = short + size;
      return;
    }
    const length = hasLoneSurrogate || size >= 0x1_0000 ? 4 : kind === "text" && size < 0x100 ? 1 : 2;
    const end = this.#extend(length);
    this.bytes.copyWithin(at + 1 + length, at + 1, end);
    this.bytes[at] = length === 1 ? TEXT_8 : length === 2 ? wide : wide + 1;
    this.bytes.writeUIntBE(size, at + 1, length);
  }

  /** @returns the former length */
  #extend(size: number): number {
    const at = this.length;
    if (at + size > this.#maxBytes) throw new TooLargeError();
    if (at + size > this.bytes.length) {
      const larger = Buffer.allocUnsafe(Math.min(2 * (at + size), this.#maxBytes));
      this.bytes.copy(larger, 0, 0, at);
      this.bytes = larger;
    }
    this.length += size;
    return at;
  }
}
