import { readRecentText } from "../../kernel/values/decoded-text-cache.ts";
import { plainView } from "../../kernel/values/msgpack.ts";

/** Receives parsed protocol messages from a server. Bodies are views into buffers that are never reused, so they may be kept. */
export interface ServerSink {
  onInfo(json: string): void;
  /** The first `headerBytes` bytes of `body` are the headers. */
  onMessage(subject: string, sid: number, headerBytes: number, body: Uint8Array): void;
  /** Returns the only subject of a subscription, if it is known. That saves decoding it. */
  subjectOf?(sid: number): string | undefined;
  onPing(): void;
  onPong(): void;
  onError(message: string): void;
}

interface MessageLine {
  readonly subject: string;
  readonly sid: number;
  readonly headerBytes: number;
  readonly bytes: number;
}

/** Each message body is followed by CRLF. */
const CRLF_BYTES = 2;
const LF = 10;
const CR = 13;
const SPACE = 32;
const ZERO = 48;
const M = 77;
const S = 83;
const G = 71;
/** Maximum length of a protocol line. The longest is INFO, which lists all servers of a cluster. */
const MAX_LINE_BYTES = 1_048_576;
/** `MSG subject sid [reply] bytes`, and `HMSG subject sid [reply] headerBytes bytes`. */
const MESSAGE_LINE = /^MSG ([^ ]+) ([^ ]+) (?:[^ ]* )?()(\d+)$/;
const HEADERS_LINE = /^HMSG ([^ ]+) ([^ ]+) (?:[^ ]* )?(\d+) (\d+)$/;
const ERROR_LINE = /^-ERR\s+'?(.*?)'?\s*$/is;
const INFO_LINE = /^INFO\s+(.+?)\s*$/is;
export const NOT_NATS = "this is not a NATS server";

/** Streaming parser for the server's side of the NATS protocol. Chunks may be split at any byte. */
export class ServerReader {
  readonly #sink: ServerSink;
  /** An incomplete line, kept as latin1 because a chunk may end inside a UTF-8 character. */
  #line = "";
  /** The parsed MSG or HMSG line whose body comes next. */
  #pending: MessageLine | undefined;
  /** Buffer for a body that spans several chunks. */
  #body: Uint8Array | undefined;
  #filled = 0;
  #isClosed = false;

  constructor(sink: ServerSink) {
    this.#sink = sink;
  }

  /** Stops parsing, including the rest of the current chunk. */
  close(): void {
    this.#isClosed = true;
  }

  /** @throws Error if the data is not valid NATS protocol */
  push(chunk: Uint8Array): void {
    let at = 0;
    while (at < chunk.length && !this.#isClosed) {
      if (this.#pending !== undefined) at = this.#readBody(chunk, at, this.#pending);
      else at = this.#readPlainMessageLine(chunk, at) ?? this.#readLine(chunk, at);
    }
  }

  /** Reads a whole `MSG subject sid bytes` line without creating strings. Returns its end, or undefined for any other line. */
  #readPlainMessageLine(chunk: Uint8Array, from: number): number | undefined {
    const tagEnd = from + 3;
    if (this.#line !== "" || tagEnd >= chunk.length) return undefined;
    if (chunk[from] !== M || chunk[from + 1] !== S || chunk[from + 2] !== G) return undefined;
    const subjectEnd = endOfWord(chunk, tagEnd + 1);
    const sidEnd = endOfWord(chunk, subjectEnd + 1);
    const end = endOfWord(chunk, sidEnd + 1);
    if (end + CRLF_BYTES > chunk.length || chunk[end] !== CR || chunk[end + 1] !== LF) return undefined;
    if (chunk[tagEnd] !== SPACE || chunk[subjectEnd] !== SPACE || chunk[sidEnd] !== SPACE) return undefined;
    const bytes = readNumber(chunk, sidEnd + 1, end);
    const sid = readNumber(chunk, subjectEnd + 1, sidEnd);
    if (subjectEnd === tagEnd + 1 || !(sid > 0 && bytes > 0) || !Number.isSafeInteger(bytes))
      return undefined;
    const subject = this.#sink.subjectOf?.(sid) ?? readRecentText(chunk, tagEnd + 1, subjectEnd);
    this.#pending = { subject, sid, headerBytes: 0, bytes };
    return end + CRLF_BYTES;
  }

  #readLine(bytes: Uint8Array, from: number): number {
    const chunk = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    const end = chunk.indexOf(LF, from);
    const to = end < 0 ? chunk.length : end;
    if (this.#line.length + to - from > MAX_LINE_BYTES) throw new Error(NOT_NATS);
    if (end < 0 || this.#line !== "") this.#line += chunk.toString("latin1", from, to);
    if (end < 0) return to;
    const line =
      this.#line === "" ? chunk.toString(undefined, from, to) : Buffer.from(this.#line, "latin1").toString();
    this.#line = "";
    this.#handleLine(line.endsWith("\r") ? line.slice(0, -1) : line);
    return end + 1;
  }

  #handleLine(line: string): void {
    if (line.startsWith("MSG ") || line.startsWith("HMSG ")) {
      this.#pending = parseMessageLine(line);
    } else if (line === "PING") this.#sink.onPing();
    else if (line === "PONG") this.#sink.onPong();
    else if (line === "" || line === "+OK") return;
    else this.#handleInfoOrError(line);
  }

  #handleInfoOrError(line: string): void {
    const message = ERROR_LINE.exec(line)?.[1];
    const json = INFO_LINE.exec(line)?.[1];
    if (message !== undefined) this.#sink.onError(message);
    else if (json !== undefined) this.#sink.onInfo(json);
    else throw new Error(NOT_NATS);
  }

  #readBody(chunk: Uint8Array, from: number, pending: MessageLine): number {
    const needed = pending.bytes + CRLF_BYTES;
    if (this.#body === undefined && chunk.length - from >= needed) {
      this.#deliver(pending, chunk.subarray(from, from + pending.bytes));
      return from + needed;
    }
    this.#body ??= plainView(Buffer.allocUnsafe(needed));
    const copied = Math.min(needed - this.#filled, chunk.length - from);
    this.#body.set(chunk.subarray(from, from + copied), this.#filled);
    this.#filled += copied;
    if (this.#filled === needed) this.#deliver(pending, this.#body.subarray(0, pending.bytes));
    return from + copied;
  }

  #deliver({ subject, sid, headerBytes }: MessageLine, body: Uint8Array): void {
    this.#pending = undefined;
    this.#body = undefined;
    this.#filled = 0;
    this.#sink.onMessage(subject, sid, headerBytes, body);
  }
}

/** Returns the offset of the next space or control character, or of the chunk's end. */
function endOfWord(chunk: Uint8Array, from: number): number {
  let at = Math.min(from, chunk.length);
  while (at < chunk.length && (chunk[at] as number) > SPACE) at += 1;
  return at;
}

/** Returns NaN unless all bytes are digits. */
function readNumber(chunk: Uint8Array, from: number, to: number): number {
  let number = 0;
  for (let at = from; at < to; at += 1) {
    const digit = (chunk[at] as number) - ZERO;
    number = digit >= 0 && digit <= 9 ? 10 * number + digit : Number.NaN;
  }
  return number;
}

function parseMessageLine(line: string): MessageLine {
  const [, subject = "", sid = "", headers, all] = MESSAGE_LINE.exec(line) ?? HEADERS_LINE.exec(line) ?? [];
  const bytes = Number(all);
  const headerBytes = Number(headers);
  if (!Number.isSafeInteger(bytes) || headerBytes > bytes) throw new Error(NOT_NATS);
  return { subject, sid: Number(sid), headerBytes, bytes };
}
