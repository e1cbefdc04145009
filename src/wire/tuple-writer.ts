import { pack } from "../kernel/msgpack.ts";

/** Messages are written one behind the other into so many bytes, which live for as long as any of them. */
const SLAB_BYTES = 16 * 1024;
/** The longest head of anything that is written here. */
const HEAD_BYTES = 5;
/** Up to so many bytes a loop is faster than a call into the engine. */
const SHORT = 31;

/**
 * Writes the very bytes that `pack` does. The library finds out that something is an array of bytes by trying class after class,
 * and each operation has one: so the few types that messages are made of are written here, and the rest is left to it.
 */
export class TupleWriter {
  #bytes = Buffer.alloc(0);
  #buffer = this.#bytes.buffer;
  /** Where the present message begins, and how far it has got. */
  #start = 0;
  #at = 0;

  pack(tuple: readonly unknown[]): Uint8Array {
    this.#start = this.#at;
    this.#array(tuple);
    return new Uint8Array(this.#buffer, this.#start, this.#at - this.#start);
  }

  #array(items: readonly unknown[]): void {
    const { length } = items;
    this.#reserve(HEAD_BYTES);
    if (length < 0x10) this.#byte(0x90 | length);
    else if (length < 0x1_0000) this.#head(0xdc, length, 2);
    else this.#head(0xdd, length, 4);
    for (let index = 0; index < length; index += 1) {
      const item = items[index];
      this.#reserve(HEAD_BYTES + SHORT);
      if (typeof item === "number" && item >>> 0 === item) {
        if (item < 0x80) this.#byte(item);
        else this.#sized(0xcc, item);
      } else if (typeof item === "string") this.#text(item);
      else if (item === null) this.#byte(0xc0);
      else if (typeof item === "boolean") this.#byte(item ? 0xc3 : 0xc2);
      else if (Array.isArray(item)) this.#array(item);
      else if (item instanceof Uint8Array) {
        this.#sized(0xc4, item.length);
        this.#copy(item);
      } else this.#copy(pack(item));
    }
  }

  #text(text: string): void {
    const { length } = text;
    const bytes = this.#bytes;
    let at = this.#at + 1;
    let units = length > SHORT ? 0x80 : 0;
    for (let index = 0; index < length && units < 0x80; index += 1, at += 1) {
      const unit = text.charCodeAt(index);
      units |= unit;
      bytes[at] = unit;
    }
    // Long, or not all ASCII.
    if (units >= 0x80) this.#copy(pack(text));
    else {
      bytes[this.#at] = 0xa0 | length;
      this.#at = at;
    }
  }

  #copy(from: Uint8Array): void {
    const { length } = from;
    this.#reserve(length);
    const bytes = this.#bytes;
    const at = this.#at;
    if (length > SHORT) bytes.set(from, at);
    else for (let index = 0; index < length; index += 1) bytes[at + index] = from[index] as number;
    this.#at = at + length;
  }

  /** @param token for a number of one byte: those for two and four follow it */
  #sized(token: number, number: number): void {
    if (number < 0x100) this.#head(token, number, 1);
    else if (number < 0x1_0000) this.#head(token + 1, number, 2);
    else this.#head(token + 2, number, 4);
  }

  #head(token: number, number: number, size: number): void {
    this.#byte(token);
    for (let shift = 8 * (size - 1); shift >= 0; shift -= 8) this.#byte(number >>> shift);
  }

  #byte(byte: number): void {
    this.#bytes[this.#at] = byte;
    this.#at += 1;
  }

  #reserve(more: number): void {
    if (this.#at + more > this.#bytes.length) this.#move(more);
  }

  /** Earlier messages stay where they are: others have views of them. */
  #move(more: number): void {
    const written = this.#bytes.subarray(this.#start, this.#at);
    this.#bytes = Buffer.allocUnsafeSlow(SLAB_BYTES + 2 * written.length + more);
    this.#buffer = this.#bytes.buffer;
    this.#bytes.set(written);
    this.#start = 0;
    this.#at = written.length;
  }
}
