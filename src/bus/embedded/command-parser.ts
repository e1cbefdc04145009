import { KEY_REFUSAL } from "./handshake.ts";
import type { BrokerLimits } from "./limits.ts";

/** Receives a client's parsed commands. Strings are latin1, one character per byte, so any bytes round-trip unchanged. */
export interface CommandSink {
  /** While this is true, any command but CONNECT is a violation, before its payload is buffered. */
  readonly awaitsProof?: boolean;
  onConnect(json: Buffer): void;
  onPing(): void;
  onSubscribe(subject: string, sid: string): void;
  onUnsubscribe(sid: string): void;
  /** `body` is a view that is valid only during the call. */
  onPublish(subject: string, reply: string | undefined, body: Buffer): void;
}

/** A protocol error, worded as in NATS. It ends the connection, because the start of the next command is unknown. */
type Violation =
  | typeof KEY_REFUSAL
  | "Unknown Protocol Operation"
  | "Parser Error"
  | "Maximum Control Line Exceeded"
  | "Maximum Payload Violation";

const CR = 13;
const LF = 10;

const PUB = /^PUB ([^ ]+) (?:([^ ]+) )?(\d{1,9})$/;
const SUB = /^SUB ([^ ]+) ([^ ]+)$/;
const UNSUB = /^UNSUB ([^ ]+)$/;
const CONNECT = "CONNECT ";

/**
 * Parses the NATS commands that a node sends, from arbitrarily split chunks. Payloads are passed on as views, never decoded.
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
    const line = buffer.toString("latin1", start, end);
    const after = lineEnd + 1;
    if (this.#sink.awaitsProof && !line.startsWith(CONNECT)) return this.#refuse(KEY_REFUSAL, after);
    const publication = PUB.exec(line);
    if (publication !== null) return this.#publish(buffer, start, after, publication);
    const [, subject, sid] = SUB.exec(line) ?? [];
    const [, endedSid] = UNSUB.exec(line) ?? [];
    if (subject !== undefined && sid !== undefined) this.#sink.onSubscribe(subject, sid);
    else if (endedSid !== undefined) this.#sink.onUnsubscribe(endedSid);
    else if (line === "PING") this.#sink.onPing();
    else if (line.startsWith(CONNECT)) this.#sink.onConnect(buffer.subarray(start + CONNECT.length, end));
    else if (/^(?:PUB|SUB|UNSUB)\b/.test(line)) return this.#refuse("Parser Error", after);
    else if (line !== "PONG") return this.#refuse("Unknown Protocol Operation", after);
    return after;
  }

  #publish(buffer: Buffer, start: number, after: number, fields: RegExpExecArray): number {
    const size = Number(fields[3]);
    if (size > this.#limits.maxPayload) return this.#refuse("Maximum Payload Violation", after);
    const bodyEnd = after + size;
    if (buffer.length < bodyEnd + 2) {
      this.#neededBytes = bodyEnd + 2 - start;
      return -1;
    }
    if (buffer[bodyEnd] !== CR || buffer[bodyEnd + 1] !== LF) return this.#refuse("Parser Error", after);
    this.#sink.onPublish(fields[1] as string, fields[2], buffer.subarray(after, bodyEnd));
    return bodyEnd + 2;
  }

  #refuse(violation: Violation, at: number): number {
    this.#violation = violation;
    return at;
  }
}
