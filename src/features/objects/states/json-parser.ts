import { isUtf8 } from "node:buffer";
import { showKey } from "../../../kernel/errors/describe-value.ts";
import { digestBytes } from "../../../kernel/hash.ts";
import { findJsonLosses } from "../../../kernel/text/json.ts";
import { skipValue } from "../../../kernel/values/msgpack.ts";
import { formatSegment, MAX_DEPTH, type PathSegment } from "../../../kernel/values/value-walk.ts";
import { ByteWriter, PackedReader, TooLargeError } from "./packed.ts";

/** One line as MessagePack. Tags make a state of 16 MiB up to 4.5 times as large, and the rest is room for its `answers`. */
const MAX_PACKED_BYTES = 128 * 1_048_576;
/** More different keys than this do not fit into a state. */
const MAX_OPEN_KEYS = 4_000_000;
/** A shared Map takes five levels of JSON for each of its own. */
const MAX_JSON_DEPTH = 6 * MAX_DEPTH;
const MAX_WORD_BYTES = 65_536;
/** An escaped surrogate pair. */
const MAX_ESCAPE_BYTES = 12;

export const EXAMPLE = 'Each line must be one JSON object, such as {"key":"a","version":1,"state":{}}.';
const NOT_UTF8 = "It is not valid UTF-8. Save the file as UTF-8.";

const [TAB, LF, CR, SPACE, QUOTE, BACKSLASH] = [0x09, 0x0a, 0x0d, 0x20, 0x22, 0x5c];
const [COMMA, COLON, OPEN_ARRAY, OPEN_OBJECT, CLOSE_OBJECT] = [0x2c, 0x3a, 0x5b, 0x7b, 0x7d];
const ENDS_WORD = Uint8Array.from({ length: 256 }, (_, byte) =>
  Number('\t\n\r ",:[]{}'.includes(String.fromCharCode(byte))),
);
const ESCAPED = new Map(
  [...'"\\/bfnrt'].map((letter) => [
    letter.charCodeAt(0),
    (JSON.parse(`"\\${letter}"`) as string).charCodeAt(0),
  ]),
);
const LITERALS = new Map([
  ["null", 0xc0],
  ["false", 0xc2],
  ["true", 0xc3],
]);
const NUMBER = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?$/;

/** An array or object that is not closed yet. Positions are in the output. */
interface Container {
  readonly at: number;
  readonly isObject: boolean;
  size: number;
  keyAt: number;
}

/**
 * Converts a stream of JSON objects, on one line each or indented, to MessagePack. Unlike `JSON.parse`, it needs no heap for a
 * value, and refuses what would be lost: inexact numbers and repeated keys. Its errors quote no values.
 */
export class JsonParser {
  /** Where the current object starts: from 1, as an editor counts. */
  startLine = 1;
  readonly #out = new ByteWriter(MAX_PACKED_BYTES);
  readonly #open: Container[] = [];
  /** The positions of the keys of all open objects. */
  readonly #keys: number[] = [];
  #top: Container | undefined;
  #expected: "a value" | "a key" | "a colon" | "a comma" = "a value";
  /** The position of the string that is being read, or -1. */
  #textAt = -1;
  /** Where the part of that string after its last lone surrogate starts, and whether that part is ASCII in the input. */
  #partAt = 0;
  #isPartAscii = true;
  #block: Buffer = Buffer.alloc(0);
  #at = 0;
  #line = 1;
  /** The start of the current line and the last carriage return, relative to the block. */
  #lineAt = 0;
  #returnAt = Number.NEGATIVE_INFINITY;

  /**
   * Yields the objects that end in this block. Each is valid until the next one is asked for.
   *
   * @throws Error that says what is wrong; TooLargeError
   */
  *read(block: Buffer, isLast: boolean): Generator<Buffer> {
    const rest = this.#block.subarray(this.#at);
    this.#lineAt -= this.#at;
    this.#returnAt -= this.#at;
    this.#block = rest.length === 0 ? block : Buffer.concat([rest, block]);
    this.#at = 0;
    while (this.#at < this.#block.length) {
      if (!(this.#textAt >= 0 ? this.#readText(isLast) : this.#readToken(isLast))) break;
      if (this.#top !== undefined || this.#out.length === 0) continue;
      yield this.#out.view();
      this.#out.length = 0;
    }
    if (isLast && this.#top !== undefined) throw cutOff();
  }

  /** @returns false if the token may continue in the next block */
  #readToken(isLast: boolean): boolean {
    const byte = this.#block[this.#at] as number;
    const top = this.#top;
    if (byte === SPACE || byte === TAB || byte === LF || byte === CR) return this.#readSpace(byte);
    if (top === undefined) this.startLine = this.#line;
    if (ENDS_WORD[byte] === 0) return this.#readWord(isLast);
    if (top === undefined && byte === OPEN_ARRAY)
      throw new Error(`It is a JSON array. ${EXAMPLE} Convert it with jq -c '.[]'.`);
    if (top === undefined && byte !== OPEN_OBJECT) throw new Error(EXAMPLE);
    if (byte === QUOTE) {
      if (this.#expected !== "a key") this.#expect("a value");
      this.#textAt = this.#out.open();
      this.#partAt = this.#out.length;
    } else if (byte === COMMA) {
      this.#expect("a comma");
      this.#expected = top?.isObject === true ? "a key" : "a value";
    } else if (byte === COLON) {
      this.#expect("a colon");
      this.#expected = "a value";
    } else if (byte === OPEN_ARRAY || byte === OPEN_OBJECT) this.#enter(byte === OPEN_OBJECT);
    else this.#leave(top as Container, byte === CLOSE_OBJECT);
    this.#at += 1;
    return true;
  }

  #readSpace(byte: number): true {
    if (byte === CR || (byte === LF && this.#returnAt !== this.#at - 1)) this.#line += 1;
    if (byte === CR) this.#returnAt = this.#at;
    this.#at += 1;
    if (byte === CR || byte === LF) this.#lineAt = this.#at;
    while (this.#block[this.#at] === SPACE) this.#at += 1;
    return true;
  }

  #enter(isObject: boolean): void {
    this.#expect("a value");
    if (this.#open.length === MAX_JSON_DEPTH) throw new Error(`It is nested more than ${MAX_DEPTH} deep.`);
    this.#top = { at: this.#out.open(), isObject, size: 0, keyAt: 0 };
    this.#open.push(this.#top);
    this.#expected = isObject ? "a key" : "a value";
  }

  #leave(top: Container, isObject: boolean): void {
    if (top.isObject !== isObject) throw this.#invalid(`expected ${this.#expected}`);
    if (this.#out.length > top.at + 1) this.#expect("a comma");
    if (isObject && top.size > 0) {
      const from = this.#keys.length - top.size;
      top.keyAt = findRepeatedKey(this.#out.bytes, this.#keys, from);
      if (top.keyAt >= 0) throw new Error(`${this.#path()} appears twice. Write each key only once.`);
      this.#keys.length = from;
    }
    this.#out.close(top.at, isObject ? "map" : "array", top.size);
    this.#open.pop();
    this.#top = this.#open.at(-1);
    this.#endValue();
  }

  #endValue(): void {
    if (this.#top !== undefined) this.#top.size += 1;
    this.#expected = this.#top === undefined ? "a value" : "a comma";
  }

  #readWord(isLast: boolean): boolean {
    const block = this.#block;
    let end = this.#at;
    while (end < block.length && ENDS_WORD[block[end] as number] === 0) end += 1;
    if (end - this.#at > MAX_WORD_BYTES) throw this.#invalid(`expected ${this.#expected}`);
    if (end === block.length && !isLast) return false;
    const word = block.toString(undefined, this.#at, end);
    if (this.#top === undefined) {
      // `trim` also removes a byte order mark, which joined files have in the middle.
      if (word.trim() !== "") throw this.#invalid("expected an object");
    } else {
      if (end === block.length) throw cutOff();
      this.#expect("a value");
      const literal = LITERALS.get(word);
      if (literal === undefined) this.#out.number(this.#numberOf(word));
      else this.#out.byte(literal);
      this.#endValue();
    }
    this.#at = end;
    return true;
  }

  #numberOf(word: string): number {
    if (!NUMBER.test(word)) throw this.#invalid("expected a value");
    const value = Number(word);
    if (String(value) === word || findJsonLosses(word).next().done === true) return value;
    throw new Error(`${this.#path()} loses digits as a 64-bit float. Write it as a string or a $bigint.`);
  }

  #readText(isLast: boolean): boolean {
    const block = this.#block;
    let end = this.#at;
    for (; end < block.length; end += 1) {
      const byte = block[end] as number;
      if (byte === QUOTE || byte === BACKSLASH || byte < SPACE) break;
      if (byte >= 0x80) this.#isPartAscii = false;
    }
    this.#out.copy(block, this.#at, end);
    this.#at = end;
    const byte = block[end];
    if (byte === undefined) return true;
    if (byte === BACKSLASH) return (isLast || end + MAX_ESCAPE_BYTES <= block.length) && this.#readEscape();
    if (byte !== QUOTE) throw this.#invalid("a string has a line break or control character");
    const at = this.#textAt;
    this.#checkPart();
    this.#out.close(at, "text", this.#out.length - at - 1, this.#partAt > at + 1);
    this.#textAt = -1;
    this.#at += 1;
    if (this.#expected === "a value") this.#endValue();
    else {
      if (this.#keys.push(at) > MAX_OPEN_KEYS) throw new TooLargeError();
      (this.#top as Container).keyAt = at;
      this.#expected = "a colon";
    }
    return true;
  }

  /** A lone surrogate is valid only as an escape, so the parts between them are checked separately. */
  #checkPart(): void {
    if (!this.#isPartAscii && !isUtf8(this.#out.view().subarray(this.#partAt))) throw new Error(NOT_UTF8);
    this.#isPartAscii = true;
  }

  #readEscape(): true {
    const simple = ESCAPED.get(this.#block[this.#at + 1] as number);
    let point = simple ?? unitAt(this.#block, this.#at);
    if (point < 0) throw this.#invalid("a string has an invalid escape");
    if (point >= 0xd800 && point < 0xe000) {
      const low = unitAt(this.#block, this.#at + 6);
      if (point < 0xdc00 && low >= 0xdc00 && low < 0xe000) {
        point = 0x1_0000 + (point - 0xd800) * 0x400 + (low - 0xdc00);
        this.#at += 6;
      } else {
        this.#checkPart();
        this.#partAt = this.#out.length + 3;
      }
    }
    this.#at += simple === undefined ? 6 : 2;
    // UTF-8: a first byte that says how many follow, then six bits in each.
    const more = point < 0x80 ? 0 : point < 0x800 ? 1 : point < 0x1_0000 ? 2 : 3;
    this.#out.byte(more === 0 ? point : ((0xff80 >> more) & 0xff) | (point >> (6 * more)));
    for (let shift = 6 * (more - 1); shift >= 0; shift -= 6) this.#out.byte(0x80 | ((point >> shift) & 0x3f));
    return true;
  }

  #expect(found: string): void {
    if (this.#expected !== found) throw this.#invalid(`expected ${this.#expected}`);
  }

  #invalid(problem: string): Error {
    const line = this.#line === this.startLine ? "" : `line ${this.#line}, `;
    return new Error(
      `It is not valid JSON (${line}column ${this.#at - this.#lineAt + 1}: ${problem}). ${EXAMPLE}`,
    );
  }

  #path(): string {
    return formatPath(
      this.#open.map(({ isObject, keyAt, size }) => (isObject ? keyForPath(this.#out.bytes, keyAt) : size)),
    );
  }
}

const MAX_PATH = { keyBytes: 80, steps: 24 } as const;

/** Returns the key at a position, shortened for an error message. */
export function keyForPath(bytes: Uint8Array, at: number): string {
  const reader = new PackedReader(bytes, at);
  const size = reader.size();
  const text = reader.bytes.toString(undefined, reader.at, reader.at + Math.min(size, MAX_PATH.keyBytes));
  return size > MAX_PATH.keyBytes ? `${text}…` : text;
}

export function formatPath(steps: readonly PathSegment[]): string {
  const path = steps.slice(0, MAX_PATH.steps).map(showKey).map(formatSegment).join("").replace(/^\./, "");
  return steps.length > MAX_PATH.steps ? `${path}…` : path;
}

function cutOff(): Error {
  return new Error(
    "It is not valid JSON: the input ends in the middle of it. The export or its transfer was incomplete.",
  );
}

/** Returns the code unit of the escape `\uXXXX` at a position, or -1. */
function unitAt(block: Buffer, at: number): number {
  if (block[at] !== BACKSLASH || block[at + 1] !== 0x75) return -1;
  let unit = 0;
  for (let index = at + 2; index < at + 6; index += 1) {
    const digit = HEX_DIGITS[block[index] ?? 0] as number;
    if (Number.isNaN(digit)) return -1;
    unit = unit * 16 + digit;
  }
  return unit;
}

const HEX_DIGITS = Array.from({ length: 256 }, (_, byte) => Number.parseInt(String.fromCharCode(byte), 16));

/** Up to this many keys, comparing all pairs is faster than hashing. */
const FEW_KEYS = 8;

/** Returns the position of a key that is in `keys` twice from the index `from` on, or -1. A Set of millions would fill the heap. */
function findRepeatedKey(bytes: Buffer, keys: readonly number[], from: number): number {
  const count = keys.length - from;
  const slots = count > FEW_KEYS ? new Uint32Array(2 * count) : undefined;
  for (let index = from; index < keys.length; index += 1) {
    const at = keys[index] as number;
    const end = skipValue(bytes, at);
    if (slots === undefined) {
      for (let other = from; other < index; other += 1)
        if (isAlsoAt(bytes, at, end, keys[other] as number)) return at;
      continue;
    }
    let slot = digestBytes(bytes.subarray(at, end), 0) % slots.length;
    for (; slots[slot] !== 0; slot = (slot + 1) % slots.length)
      if (isAlsoAt(bytes, at, end, slots[slot] as number)) return at;
    slots[slot] = at;
  }
  return -1;
}

function isAlsoAt(bytes: Buffer, start: number, end: number, other: number): boolean {
  let at = start;
  while (at < end && bytes[at] === bytes[other + at - start]) at += 1;
  return at === end;
}
