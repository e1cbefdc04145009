import { KEY_REFUSAL } from "./handshake.ts";
import type { BrokerLimits } from "./limits.ts";

/** Receives a client's parsed commands. Strings are latin1, one character per byte, so any bytes round-trip unchanged. */
export interface CommandSink {
  /** While this is true, any command but CONNECT is a violation, before its payload is buffered. */
  readonly awaitsProof?: boolean;
  onConnect(json: Buffer): void;
  onPing(): void;
  onSubscribe(subject: string, queue: string | undefined, sid: string): void;
  onUnsubscribe(sid: string, max: number | undefined): void;
  /** `body` starts with `headerBytes` bytes of headers. It is a view that is valid only during the call. */
  onPublish(subject: string, reply: string | undefined, headerBytes: number, body: Buffer): void;
}

/** A protocol error, worded as in NATS. It ends the connection, because the start of the next command is unknown. */
type Violation =
  | typeof KEY_REFUSAL
  | "Unknown Protocol Operation"
  | "Parser Error"
  | "Maximum Control Line Exceeded"
  | "Maximum Payload Violation";

const SPACE = 32;
const TAB = 9;
const CR = 13;
const LF = 10;
const ZERO = 48;
const MAX_FIELDS = 5;
const MAX_DIGITS = 9;

/**
 * Parses the client side of the NATS protocol from arbitrarily split chunks. Payloads are passed on as views, never decoded.
 * After a protocol error or `close`, further input is ignored.
 */
export class CommandParser {
  readonly #sink: CommandSink;
  readonly #limits: BrokerLimits;
  /** Chunks of an incomplete command. They are joined only when enough bytes have arrived, so a large payload is copied once. */
  #partial: Buffer[] = [];
  #partialBytes = 0;
  #neededBytes = 0;
  #violation: Violation | undefined;
  #closed = false;
  /** Start and end offsets of the fields in the current line. */
  readonly #fields = new Int32Array(MAX_FIELDS * 2);

  constructor(sink: CommandSink, limits: BrokerLimits) {
    this.#sink = sink;
    this.#limits = limits;
  }

  /** @returns the protocol error, if any */
  push(chunk: Buffer): Violation | undefined {
    if (this.#isStopped) return this.#violation;
    let buffer = chunk;
    if (this.#partialBytes > 0) {
      this.#partial.push(chunk);
      this.#partialBytes += chunk.length;
      if (this.#partialBytes < this.#neededBytes) return undefined;
      buffer = Buffer.concat(this.#partial, this.#partialBytes);
    }
    const used = this.#parse(buffer);
    this.#partialBytes = this.#isStopped ? 0 : buffer.length - used;
    this.#partial = this.#partialBytes > 0 ? [buffer.subarray(used)] : [];
    return this.#violation;
  }

  /** Stops parsing because the sink has disconnected. The rest of the current chunk is discarded too. */
  close(): void {
    this.#closed = true;
    this.#partial = [];
    this.#partialBytes = 0;
  }

  get #isStopped(): boolean {
    return this.#closed || this.#violation !== undefined;
  }

  /** @returns the number of bytes consumed */
  #parse(buffer: Buffer): number {
    let at = 0;
    while (at < buffer.length && !this.#isStopped) {
      const lineEnd = buffer.indexOf(LF, at);
      if ((lineEnd < 0 ? buffer.length : lineEnd) - at > this.#limits.controlLineBytes) {
        return this.#refuse("Maximum Control Line Exceeded", at);
      }
      if (lineEnd < 0) {
        this.#neededBytes = buffer.length - at + 1;
        return at;
      }
      const next = this.#command(buffer, at, lineEnd);
      if (next < 0) return at;
      at = next;
    }
    return at;
  }

  /** @returns the offset of the next command, or -1 if this one is incomplete (`neededBytes` is then its full size) */
  #command(buffer: Buffer, start: number, lineEnd: number): number {
    const end = buffer[lineEnd - 1] === CR && lineEnd > start ? lineEnd - 1 : lineEnd;
    const nameEnd = fieldEnd(buffer, start, end);
    const after = lineEnd + 1;
    if (this.#sink.awaitsProof && !isWord(buffer, start, "CONNECT")) return this.#refuse(KEY_REFUSAL, after);
    switch (nameEnd - start) {
      case 3:
        if (isWord(buffer, start, "PUB")) return this.#publish(buffer, start, nameEnd, end, after, false);
        if (isWord(buffer, start, "SUB")) return this.#subscribe(buffer, nameEnd, end, after);
        // A client may send acknowledgements. They are ignored.
        return isWord(buffer, start, "+OK") ? after : this.#refuse("Unknown Protocol Operation", after);
      case 4:
        if (isWord(buffer, start, "HPUB")) return this.#publish(buffer, start, nameEnd, end, after, true);
        if (isWord(buffer, start, "PING")) this.#sink.onPing();
        else if (!isWord(buffer, start, "PONG")) return this.#refuse("Unknown Protocol Operation", after);
        return after;
      case 5:
        if (isWord(buffer, start, "UNSUB")) return this.#unsubscribe(buffer, nameEnd, end, after);
        return this.#refuse("Unknown Protocol Operation", after);
      case 7:
        if (!isWord(buffer, start, "CONNECT")) return this.#refuse("Unknown Protocol Operation", after);
        this.#sink.onConnect(buffer.subarray(nameEnd, end));
        return after;
      default:
        return this.#refuse("Unknown Protocol Operation", after);
    }
  }

  #subscribe(buffer: Buffer, from: number, end: number, after: number): number {
    const count = this.#split(buffer, from, end);
    if (count !== 2 && count !== 3) return this.#refuse("Parser Error", after);
    const queue = count === 3 ? this.#text(buffer, 1) : undefined;
    this.#sink.onSubscribe(this.#text(buffer, 0), queue, this.#text(buffer, count - 1));
    return after;
  }

  #unsubscribe(buffer: Buffer, from: number, end: number, after: number): number {
    const count = this.#split(buffer, from, end);
    const max = count === 2 ? this.#number(buffer, 1) : undefined;
    if (count < 1 || count > 2 || max === -1) return this.#refuse("Parser Error", after);
    this.#sink.onUnsubscribe(this.#text(buffer, 0), max);
    return after;
  }

  #publish(
    buffer: Buffer,
    start: number,
    from: number,
    end: number,
    after: number,
    headers: boolean,
  ): number {
    const count = this.#split(buffer, from, end);
    const fixed = headers ? 3 : 2;
    if (count !== fixed && count !== fixed + 1) return this.#refuse("Parser Error", after);
    const size = this.#number(buffer, count - 1);
    const headerBytes = headers ? this.#number(buffer, count - 2) : 0;
    if (size < 0 || headerBytes < 0 || headerBytes > size) return this.#refuse("Parser Error", after);
    if (size > this.#limits.maxPayload) return this.#refuse("Maximum Payload Violation", after);
    const bodyEnd = after + size;
    if (buffer.length < bodyEnd + 2) {
      this.#neededBytes = bodyEnd + 2 - start;
      return -1;
    }
    if (buffer[bodyEnd] !== CR || buffer[bodyEnd + 1] !== LF) return this.#refuse("Parser Error", after);
    const reply = count > fixed ? this.#text(buffer, 1) : undefined;
    this.#sink.onPublish(this.#text(buffer, 0), reply, headerBytes, buffer.subarray(after, bodyEnd));
    return bodyEnd + 2;
  }

  /** @returns the number of fields, or `MAX_FIELDS + 1` if there are too many */
  #split(buffer: Buffer, from: number, end: number): number {
    let count = 0;
    let at = from;
    while (at < end) {
      while (at < end && isBlank(buffer[at])) at += 1;
      if (at >= end) break;
      if (count === MAX_FIELDS) return MAX_FIELDS + 1;
      this.#fields[count * 2] = at;
      at = fieldEnd(buffer, at, end);
      this.#fields[count * 2 + 1] = at;
      count += 1;
    }
    return count;
  }

  #text(buffer: Buffer, field: number): string {
    return buffer.toString("latin1", this.#fields[field * 2], this.#fields[field * 2 + 1]);
  }

  /** @returns the field as an integer, or -1 if it is not one or has too many digits */
  #number(buffer: Buffer, field: number): number {
    const start = this.#fields[field * 2] ?? 0;
    const end = this.#fields[field * 2 + 1] ?? 0;
    if (end - start > MAX_DIGITS) return -1;
    let value = 0;
    for (let at = start; at < end; at += 1) {
      const digit = (buffer[at] ?? 0) - ZERO;
      if (digit < 0 || digit > 9) return -1;
      value = value * 10 + digit;
    }
    return value;
  }

  #refuse(violation: Violation, at: number): number {
    this.#violation = violation;
    return at;
  }
}

function isBlank(byte: number | undefined): boolean {
  return byte === SPACE || byte === TAB;
}

function fieldEnd(buffer: Buffer, from: number, end: number): number {
  let at = from;
  while (at < end && !isBlank(buffer[at])) at += 1;
  return at;
}

/** True if the bytes at `start` match the upper-case `word`, ignoring case. Only letters may differ in the case bit. */
function isWord(buffer: Buffer, start: number, word: string): boolean {
  for (let index = 0; index < word.length; index += 1) {
    const wanted = word.charCodeAt(index);
    const byte = buffer[start + index] ?? 0;
    if (byte !== wanted && (wanted < 65 || byte !== (wanted | 32))) return false;
  }
  return true;
}
