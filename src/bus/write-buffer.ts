/** Many small writes share one buffer of this size, because allocating a buffer takes longer than filling it. */
const MIN_BUFFER_BYTES = 16_384;
/** A buffer that has grown beyond this size in a burst is discarded. */
const MAX_RETAINED_BYTES = 262_144;
const MAX_SHORT_TEXT = 16;
const CR = 13;
const LF = 10;
const SPACE = 32;
const ZERO = 48;

/** Unlike `write`, it does not examine its arguments first. */
const { utf8Write } = Buffer.prototype as Buffer & {
  utf8Write(text: string, offset: number, length: number): number;
};

/** Collects one turn's output for a socket, so that it can be sent in one write. */
export class WriteBuffer {
  #buffer = Buffer.alloc(0);
  /** Bytes before this offset were returned by `take` and are never overwritten, because the socket may still hold them. */
  #start = 0;
  #end = 0;

  get length(): number {
    return this.#end - this.#start;
  }

  /** @param line written as latin1 */
  line(line: string): void {
    this.#reserve(line.length);
    this.#end += this.#buffer.write(line, this.#end, "latin1");
  }

  utf8Line(line: string): void {
    // A UTF-16 code unit takes at most three bytes.
    this.#reserve(3 * line.length);
    this.#end += utf8Write.call(this.#buffer, line, this.#end, 3 * line.length);
  }

  /** For a few ASCII characters, a loop is faster than joining them into a line and a native call. */
  shortText(text: string): void {
    if (text.length > MAX_SHORT_TEXT) {
      this.utf8Line(text);
      return;
    }
    this.#reserve(text.length);
    const buffer = this.#buffer;
    const start = this.#end;
    let units = 0;
    for (let index = 0; index < text.length; index += 1) {
      const unit = text.charCodeAt(index);
      units |= unit;
      buffer[start + index] = unit;
    }
    if (units < 0x80) this.#end += text.length;
    else this.utf8Line(text);
  }

  /** Appends a space, a whole number below 2³¹, and CRLF. */
  endLineWith(number: number): void {
    let digits = 1;
    for (let limit = 10; number >= limit; limit *= 10) digits += 1;
    this.#reserve(digits + 3);
    const buffer = this.#buffer;
    const start = this.#end;
    buffer[start] = SPACE;
    for (let at = digits, rest = number; at > 0; at -= 1, rest = (rest / 10) | 0)
      buffer[start + at] = ZERO + (rest % 10);
    this.#endLineAt(start + digits + 1);
  }

  /** Appends a payload followed by CRLF. */
  body(bytes: Uint8Array): void {
    this.#reserve(bytes.length + 2);
    this.#buffer.set(bytes, this.#end);
    this.#endLineAt(this.#end + bytes.length);
  }

  #endLineAt(at: number): void {
    this.#buffer[at] = CR;
    this.#buffer[at + 1] = LF;
    this.#end = at + 2;
  }

  /** Removes and returns the buffered bytes. */
  take(): Buffer {
    const taken = this.#buffer.subarray(this.#start, this.#end);
    this.#start = this.#end;
    if (this.#buffer.length > MAX_RETAINED_BYTES) this.#moveTo(MIN_BUFFER_BYTES);
    return taken;
  }

  #reserve(bytes: number): void {
    if (this.#end + bytes > this.#buffer.length)
      this.#moveTo(Math.max(MIN_BUFFER_BYTES, 2 * (this.length + bytes)));
  }

  #moveTo(size: number): void {
    const fresh = Buffer.allocUnsafe(size);
    this.#end = this.#buffer.copy(fresh, 0, this.#start, this.#end);
    this.#start = 0;
    this.#buffer = fresh;
  }
}
