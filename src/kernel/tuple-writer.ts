import { Buffer } from "node:buffer";
import { pack, UNDEFINED } from "./msgpack.ts";

/** Consecutive messages share a buffer of this size, which stays in memory as long as any of them does. */
const SLAB_BYTES = 16 * 1024;
/** The longest MessagePack header that is written here. */
const MAX_HEADER_BYTES = 5;
/** Up to this many bytes, a loop is faster than a native call. */
const MAX_SHORT_BYTES = 48;
const MAX_FIXSTR_BYTES = 31;
const MAX_UNMEASURED_UNITS = 512;
/** A large item gets a buffer of its own, with this much room for what follows. */
const SPARE_BYTES = 256;

/** Unlike `write`, it does not examine its arguments first. */
const { utf8Write } = Buffer.prototype as Buffer & {
  utf8Write(text: string, offset: number, length: number): number;
};

/**
 * Encodes exactly the same bytes as `pack`, but faster, and in steps if needed. The library takes long to set up, and
 * detects a byte array by testing one class after another. So the common types are encoded here, and the rest by `pack`.
 */
export class TupleWriter {
  #bytes = Buffer.alloc(0);
  #buffer = this.#bytes.buffer;
  /** The start offset of the current message, and the write position. */
  #start = 0;
  #at = 0;

  pack(value: unknown): Uint8Array {
    this.begin();
    this.item(value);
    return this.end();
  }

  begin(): void {
    this.#start = this.#at;
  }

  end(): Uint8Array {
    const message = new Uint8Array(this.#buffer, this.#start, this.#at - this.#start);
    // Neither this writer nor a later message may keep a large buffer alive.
    if (this.#bytes.length > 2 * SLAB_BYTES) {
      this.begin();
      this.#grow(0, SPARE_BYTES);
    }
    return message;
  }

  item(item: unknown): void {
    this.#reserve(MAX_HEADER_BYTES + MAX_SHORT_BYTES);
    if (typeof item === "number") this.#number(item);
    else if (typeof item === "string") this.#text(item);
    else if (item === null) this.#byte(0xc0);
    else if (typeof item === "boolean") this.#byte(item ? 0xc3 : 0xc2);
    else if (item === undefined) this.#header(UNDEFINED, 0, 2);
    else if (Array.isArray(item)) this.#array(item);
    else if (item instanceof Uint8Array) {
      this.#sized(0xc4, item.length);
      this.#copy(item);
    } else if (item.constructor === Object) this.#object(item as Readonly<Record<string, unknown>>);
    else this.#copy(pack(item));
  }

  arrayHeader(length: number): void {
    this.#length(0x90, 0xdc, length);
  }

  mapHeader(length: number): void {
    this.#length(0x80, 0xde, length);
  }

  /** Writes bytes with a header that is one size wider than they need. Returns how many bytes that adds. */
  markedBytes(bytes: Uint8Array): number {
    const added = bytes.length < 0x100 ? 1 : 2;
    this.#reserve(MAX_HEADER_BYTES);
    this.#header(0xc4 + added, bytes.length, 2 * added);
    this.#copy(bytes);
    return added;
  }

  #number(number: number): void {
    if (number >>> 0 === number) {
      if (number < 0x80) this.#byte(number);
      else this.#sized(0xcc, number);
    } else if (number >> 0 !== number) {
      this.#byte(0xcb);
      this.#at = this.#bytes.writeDoubleBE(number, this.#at);
    } else if (number >= -0x20) this.#byte(number);
    else if (number >= -0x80) this.#header(0xd0, number, 1);
    else if (number >= -0x8000) this.#header(0xd1, number, 2);
    else this.#header(0xd2, number, 4);
  }

  #array(items: readonly unknown[]): void {
    const { length } = items;
    this.arrayHeader(length);
    for (let index = 0; index < length; index += 1) this.item(items[index]);
  }

  #object(object: Readonly<Record<string, unknown>>): void {
    const keys = Object.keys(object);
    this.mapHeader(keys.length);
    for (const key of keys) {
      this.item(key);
      this.item(object[key]);
    }
  }

  /** @param token the type code for a two-byte length. The code for four bytes is the next one. */
  #length(fixedToken: number, token: number, length: number): void {
    this.#reserve(MAX_HEADER_BYTES);
    if (length < 0x10) this.#byte(fixedToken | length);
    else if (length < 0x1_0000) this.#header(token, length, 2);
    else this.#header(token + 1, length, 4);
  }

  #text(text: string): void {
    const { length } = text;
    const bytes = this.#bytes;
    let at = this.#at + (length > MAX_FIXSTR_BYTES ? 2 : 1);
    let units = length > MAX_SHORT_BYTES ? 0x80 : 0;
    for (let index = 0; index < length && units < 0x80; index += 1, at += 1) {
      const unit = text.charCodeAt(index);
      units |= unit;
      bytes[at] = unit;
    }
    if (units >= 0x80) this.#longOrWideText(text);
    else {
      this.#textHeader(length);
      this.#at = at;
    }
  }

  #textHeader(length: number): void {
    if (length <= MAX_FIXSTR_BYTES) this.#byte(0xa0 | length);
    else this.#sized(0xd9, length);
  }

  #longOrWideText(text: string): void {
    // Measuring a short text would take as long as writing it. So it is taken for ASCII, and moved if its header is longer.
    const isMeasured = text.length > MAX_UNMEASURED_UNITS;
    const expected = isMeasured ? Buffer.byteLength(text) : text.length;
    const room = isMeasured ? expected : 3 * expected;
    this.#reserve(MAX_HEADER_BYTES + room);
    const start = this.#at + textHeaderBytes(expected);
    const length = utf8Write.call(this.#bytes, text, start, room);
    const target = this.#at + textHeaderBytes(length);
    if (target !== start) this.#bytes.copyWithin(target, start, start + length);
    this.#textHeader(length);
    this.#at += length;
  }

  #copy(from: Uint8Array): void {
    const { length } = from;
    this.#reserve(length);
    const bytes = this.#bytes;
    const at = this.#at;
    if (length > MAX_SHORT_BYTES) bytes.set(from, at);
    else for (let index = 0; index < length; index += 1) bytes[at + index] = from[index] as number;
    this.#at = at + length;
  }

  /** @param token the type code for a one-byte number. The codes for two and four bytes are the next two. */
  #sized(token: number, number: number): void {
    if (number < 0x100) this.#header(token, number, 1);
    else if (number < 0x1_0000) this.#header(token + 1, number, 2);
    else this.#header(token + 2, number, 4);
  }

  #header(token: number, number: number, size: number): void {
    this.#byte(token);
    for (let shift = 8 * (size - 1); shift >= 0; shift -= 8) this.#byte(number >>> shift);
  }

  #byte(byte: number): void {
    this.#bytes[this.#at] = byte;
    this.#at += 1;
  }

  #reserve(more: number): void {
    if (this.#at + more > this.#bytes.length)
      this.#grow(more, more > SLAB_BYTES / 4 ? SPARE_BYTES : SLAB_BYTES);
  }

  /** Moves the current message to a new buffer. Earlier messages stay in place, because callers hold views of them. */
  #grow(more: number, spare: number): void {
    const written = this.#bytes.subarray(this.#start, this.#at);
    this.#bytes = Buffer.allocUnsafeSlow(spare + 2 * written.length + more);
    this.#buffer = this.#bytes.buffer;
    this.#bytes.set(written);
    this.#start = 0;
    this.#at = written.length;
  }
}

function textHeaderBytes(length: number): number {
  return length <= MAX_FIXSTR_BYTES ? 1 : length < 0x100 ? 2 : length < 0x1_0000 ? 3 : 5;
}
