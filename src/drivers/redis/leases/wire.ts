import { MalformedError } from "../../../kernel/errors/malformed.ts";
import type {
  AcquireItem,
  AcquireResult,
  ConfirmItem,
  ConfirmResult,
  LeaseReply,
  LeaseRequest,
  QueuePosition,
  ReadResult,
  ReleaseItem,
  ReleaseResult,
  SessionId,
  Vote,
} from "../../../lease/requests.ts";
import type { Argument } from "../client/connection.ts";

/**
 * Returns the script's `ARGV`. Each argument costs client and server time, so the first has all fields that requests share.
 *
 * @param link the digest, `ttlMs`, `guardMs`, `acceptReplicas`, `isAlone` and a nonce, separated by zero bytes
 * @param configuration the full configuration, which `recover` or a successor's `open` stores
 */
export function argumentsOf(
  request: LeaseRequest,
  link: string,
  configuration: string,
  packer = new ItemPacker(),
): readonly Argument[] {
  const sender = "session" in request ? `${request.session}\0${request.connection}` : "\0";
  const header = `${link}\0${request.kind}\0${sender}\0`;
  if ("items" in request) return [header, packer.pack(request.items)];
  if (request.kind === "recover")
    return [header, request.guard, request.floor, request.first ? 1 : 0, configuration];
  if (request.kind === "open") return [header, configuration];
  return request.kind === "read" ? [header, ...request.names] : [header];
}

type Item = AcquireItem | ConfirmItem | ReleaseItem;

/** A node usually sends the same items to one server after another, so its links share a packer that keeps the latest result. */
export class ItemPacker {
  #items: readonly Item[] = [];
  #packed: Buffer = Buffer.alloc(0);

  pack(items: readonly Item[]): Buffer {
    const last = this.#items;
    if (items.length !== last.length || items.some((item, index) => item !== last[index])) {
      this.#packed = packItems(items);
      this.#items = items;
    }
    return this.#packed;
  }
}

/** Maximum size of an item apart from its name and value: three lengths, the digits of a claim, and two numbers. */
const ITEM_OVERHEAD_BYTES = 9 + 16 + 16;

/**
 * Packs all items into one argument, because the client spends more time per argument than the
 * server per name. Little-endian: name (4-byte length), claim (1-byte length, digits), then either one byte for `leave`, or the
 * token or proposal (a double), the value (4-byte length) and, with a proposal, the ticket (a double, -1 for none).
 */
function packItems(items: readonly Item[]): Buffer {
  let maxBytes = 0;
  for (const item of items)
    maxBytes += 3 * item.name.length + ("value" in item ? item.value.length : 0) + ITEM_OVERHEAD_BYTES;
  const packed = Buffer.allocUnsafe(maxBytes);
  let at = 0;
  for (const item of items) {
    const nameBytes = packed.write(item.name, at + 4);
    at = packed.writeUInt32LE(nameBytes, at) + nameBytes;
    const claim = String(item.claim);
    at = packed.writeUInt8(claim.length, at);
    for (let digit = 0; digit < claim.length; digit += 1) at = packed.writeUInt8(claim.charCodeAt(digit), at);
    if ("leave" in item) at = packed.writeUInt8(item.leave ? 1 : 0, at);
    else {
      at = packed.writeDoubleLE("token" in item ? item.token : item.proposal, at);
      at = packed.writeUInt32LE(item.value.length, at);
      packed.set(item.value, at);
      at += item.value.length;
      if ("proposal" in item) at = packed.writeDoubleLE(item.ticket ?? -1, at);
    }
  }
  return packed.subarray(0, at);
}

/**
 * Decodes the script's reply. Strings arrive as byte arrays, because values are binary.
 * @throws MalformedError if the script cannot have produced this reply
 */
export function decodeReply(reply: unknown, request: LeaseRequest): LeaseReply {
  if ("items" in request && reply === request.items.length) return usualReply(request);
  const [word, ...rest] = list(reply);
  const [first, second] = rest;
  const kind = text(word);
  switch (kind) {
    case "ready":
      return { kind: "ready", maxToken: readInteger(first) };
    case "guarded":
      return {
        kind: "guarded",
        guard: text(first),
        waitMs: readInteger(second),
        needsFloor: readInteger(rest[2]) === 1,
        empty: readInteger(rest[3]) === 1,
        upMs: readInteger(rest[4]),
        ageMs: readInteger(rest[5]),
      };
    case "kept": {
      const kept = { kind: "kept", serverMs: readInteger(first), maxToken: readInteger(second) } as const;
      const waitMs = readInteger(rest[2] ?? 0);
      return waitMs === 0 ? kept : { ...kept, waitMs };
    }
    case "noSession":
    case "stale":
    case "closed":
      return { kind };
    case "misconfigured":
      return {
        kind: "misconfigured",
        theirs: text(first),
        ...(second === undefined ? {} : { session: text(second) as SessionId }),
      };
    case "acquired": {
      const requested = request.kind === "acquire" ? request.items : [];
      const items = list(first);
      return { kind: "acquired", items: requested.map((item, index) => readAcquired(items[index], item)) };
    }
    case "confirmed":
      return { kind: "confirmed", items: list(first).map(readConfirmed) };
    case "released":
      return { kind: "released", items: list(first).map(readReleased) };
    case "read":
      return { kind: "read", items: readVotes(first, rest.slice(1)) };
    default:
      throw new MalformedError(`an answer of the lease script that begins with ${kind}`);
  }
}

/** The reply for which the script sends only the number of items. */
function usualReply({ items, kind }: Extract<LeaseRequest, { readonly items: unknown }>): LeaseReply {
  if (kind === "acquire") return { kind: "acquired", items: items.map((item) => readAcquired(1, item)) };
  if (kind === "release") return { kind: "released", items: items.map(() => readReleased(0)) };
  return { kind: "confirmed", items: items.map(() => readConfirmed(1)) };
}

function readAcquired(item: unknown, { proposal }: AcquireItem): AcquireResult {
  if (item === 1) return { kind: "granted", token: proposal };
  const [kind, ...rest] = list(item);
  switch (text(kind)) {
    case "granted":
      return { kind: "granted", token: readInteger(rest[0]) };
    case "held":
      return {
        kind: "held",
        vote: vote(rest),
        leftMs: readInteger(rest[4]),
        ...readPosition(rest[5], rest[6]),
      };
    case "reserved":
      return {
        kind: "reserved",
        next: text(rest[3]) as SessionId,
        leftMs: readInteger(rest[0]),
        ...readPosition(rest[1], rest[2]),
      };
    case "exhausted":
      return { kind: "exhausted" };
    case "full":
      return { kind: "full", reason: text(rest[0]) };
    default:
      throw new MalformedError(`an answer to acquire that begins with ${text(kind)}`);
  }
}

function readConfirmed(item: unknown): ConfirmResult {
  return { kind: readInteger(item) === 1 ? "stored" : "lost" };
}

function readReleased(item: unknown): ReleaseResult {
  return { next: item === 0 ? undefined : (text(item) as SessionId) };
}

/** The size of a packed vote's session number, and of that with its claim, token and the length of its value. */
const VOTE_BYTES = { none: 4, beforeValue: 24 } as const;

/** Unpacks the votes of a `read`. Their values are views of the reply. */
function readVotes(packed: unknown, lives: readonly unknown[]): ReadResult[] {
  if (!(packed instanceof Uint8Array)) throw new MalformedError("votes that are not bytes");
  const sessions = lives
    .map(list)
    .map(([id, leftMs]) => ({ id: text(id) as SessionId, leftMs: readInteger(leftMs) }));
  const { buffer, byteOffset, length } = packed;
  const view = new DataView(buffer, byteOffset, length);
  const results: ReadResult[] = [];
  for (let at = 0; at < length; ) {
    const number = view.getUint32(at, true);
    if (number === 0) {
      results.push({ kind: "none" });
      at += VOTE_BYTES.none;
      continue;
    }
    const session = sessions[number - 1];
    const claim = readInteger(view.getFloat64(at + 4, true));
    const token = readInteger(view.getFloat64(at + 12, true));
    const start = at + VOTE_BYTES.beforeValue;
    at = start + view.getUint32(at + 20, true);
    if (session === undefined || at > length) throw new MalformedError("a vote without a session or value");
    const value = new Uint8Array(buffer, byteOffset + start, at - start);
    results.push({
      kind: "vote",
      vote: { session: session.id, claim, token, value },
      leftMs: session.leftMs,
    });
  }
  return results;
}

function vote([session, claim, token, value]: readonly unknown[]): Vote {
  if (!(value instanceof Uint8Array)) throw new MalformedError("a vote whose value is not bytes");
  // Copy the value, because the client returns a view into a larger socket buffer.
  return {
    session: text(session) as SessionId,
    claim: readInteger(claim),
    token: readInteger(token),
    value: new Uint8Array(value),
  };
}

function readPosition(ticket: unknown, ahead: unknown): QueuePosition {
  const number = readInteger(ticket);
  return { ticket: number === 0 ? undefined : number, ahead: readInteger(ahead) };
}

function list(value: unknown): readonly unknown[] {
  if (Array.isArray(value)) return value;
  throw new MalformedError(`an answer of the lease script that is ${typeof value} instead of a list`);
}

function text(value: unknown): string {
  if (typeof value === "string") return value;
  if (value instanceof Uint8Array) return (Buffer.isBuffer(value) ? value : Buffer.from(value)).toString();
  throw new MalformedError(`an answer of the lease script that is ${typeof value} instead of a string`);
}

/** Parses an integer. Tokens arrive as strings, because the client's parser can be off by one for 16-digit numbers. */
function readInteger(value: unknown): number {
  const number = typeof value === "number" ? value : Number(text(value));
  if (Number.isSafeInteger(number)) return number;
  throw new MalformedError(`an answer of the lease script that is ${number} instead of a whole number`);
}
