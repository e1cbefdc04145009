import { MalformedError } from "../kernel/malformed.ts";
import { readLength, skipValue, truncatedError, unpack } from "../kernel/msgpack.ts";

/** Deeper than any valid message is nested. User values are opaque byte arrays at this level. */
const MAX_DEPTH = 256;

/** A reusable array of character codes for each length of a short string. */
const CHAR_CODE_BUFFERS = Array.from({ length: 32 }, (_, length) => Array.from({ length }, () => 0));

/**
 * Decodes the consecutive MessagePack values that fill `bytes`, with the same results as `unpack`. That function must validate
 * all bytes before the library may read them. So the few types that messages use are decoded here in one pass, and the rest by
 * `unpack`.
 *
 * @throws MalformedError for any invalid input. No other error is thrown, and memory and time are linear in the input size.
 */
export function readTuples(bytes: Uint8Array): unknown[] {
  const reader = new TupleReader(bytes);
  const values: unknown[] = [];
  while (!reader.isDone) values.push(reader.read(0));
  return values;
}

class TupleReader {
  readonly #bytes: Buffer;
  readonly #buffer: ArrayBufferLike;
  readonly #offset: number;
  #at = 0;
  /** How many more array items may be allocated. Each item takes at least a byte, so forged lengths cannot allocate more. */
  #itemBudget: number;

  constructor({ buffer, byteOffset, length }: Uint8Array) {
    this.#bytes = Buffer.from(buffer, byteOffset, length);
    this.#buffer = buffer;
    this.#offset = byteOffset;
    this.#itemBudget = length;
  }

  get isDone(): boolean {
    return this.#at === this.#bytes.length;
  }

  read(depth: number): unknown {
    const token = this.#bytes[this.#take(1)] as number;
    if (token < 0x80) return token;
    return token === 0xc0 ? null : this.#readAfter(token, depth);
  }

  #readAfter(token: number, depth: number): unknown {
    if (token >= 0x90 && token < 0xa0) return this.#array(token & 0x0f, depth); // fixarray
    if (token >= 0xa0 && token < 0xc0) return this.#shortText(token & 0x1f); // fixstr
    if (token >= 0xcc && token <= 0xce) return this.#number(1 << (token - 0xcc)); // uint 8 to 32
    if (token >= 0xc4 && token <= 0xc6) return this.#view(this.#number(1 << (token - 0xc4))); // bin
    if (token === 0xc2 || token === 0xc3) return token === 0xc3;
    if (token === 0xcb) return this.#bytes.readDoubleBE(this.#take(8)); // float 64
    if (token === 0xd9) return this.#text(this.#take(this.#number(1))); // str 8
    if (token === 0xdc) return this.#array(this.#number(2), depth); // array 16
    this.#at -= 1;
    return unpack(this.#view(skipValue(this.#bytes, this.#at) - this.#at));
  }

  #array(length: number, depth: number): unknown[] {
    this.#itemBudget -= length;
    if (this.#itemBudget < 0) throw truncatedError();
    if (depth === MAX_DEPTH) throw new MalformedError(`a message nested more than ${MAX_DEPTH} deep`);
    const items = new Array<unknown>(length);
    for (let index = 0; index < length; index += 1) items[index] = this.read(depth + 1);
    return items;
  }

  #shortText(length: number): string {
    const bytes = this.#bytes;
    const start = this.#take(length);
    const units = CHAR_CODE_BUFFERS[length] as number[];
    for (let index = 0; index < length; index += 1) {
      const unit = bytes[start + index] as number;
      if (unit >= 0x80) return this.#text(start);
      units[index] = unit;
    }
    return String.fromCharCode(...units);
  }

  /** Decodes the most recently consumed bytes, from `start`, as UTF-8. */
  #text(start: number): string {
    return this.#bytes.toString(undefined, start, this.#at);
  }

  #number(size: number): number {
    return readLength(this.#bytes, this.#take(size), size);
  }

  #view(length: number): Uint8Array {
    return new Uint8Array(this.#buffer, this.#offset + this.#take(length), length);
  }

  /** Consumes this many bytes and returns their start offset. */
  #take(bytes: number): number {
    const start = this.#at;
    if (bytes > this.#bytes.length - start) throw truncatedError();
    this.#at = start + bytes;
    return start;
  }
}
