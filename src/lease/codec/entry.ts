import { MalformedError } from "../../kernel/errors/malformed.ts";
import { pack, unpack } from "../../kernel/values/msgpack.ts";
import type { AcquireItem, ConfirmItem, LeaseRequest, ReleaseItem, SessionId } from "../requests.ts";
import { bytes, counter, flag, integer, list, text } from "./fields.ts";
import { LOG_START, type LogMark } from "./log-mark.ts";

/** A log entry that is not a lease request. Nodes use notes to tell each other about timeouts and log losses. */
export type LogNote =
  /** A node has waited a full `ttlMs` since entry `keptAt` renewed this session. Has no effect if it was renewed again since. */
  | { readonly kind: "expire"; readonly session: SessionId; readonly keptAt: number }
  /**
   * A node has found the log truncated, or different from the one it had read. All state is reset, and from here on depends only
   * on this entry. `epoch` must be higher than any known epoch, or the note has no effect. `maxToken` is the highest token that
   * the author knows.
   */
  | { readonly kind: "lost"; readonly epoch: number; readonly maxToken: number }
  /** A node has waited for the full length of this guard period. */
  | { readonly kind: "endGuard"; readonly guard: string };

/** The run of a stream's only server, and how much longer the author grants nothing because that run may be new. */
export interface RunStamp {
  readonly run: string;
  readonly waitMs: number;
}

export interface LogEntry {
  /** A unique id of the node connection that wrote the entry. */
  readonly author: string;
  /** Increases with each entry from the same author. */
  readonly number: number;
  /** The author's request id. */
  readonly id: number;
  readonly configuration: string;
  /** How much of the log the author had applied when it wrote this entry. */
  readonly mark: LogMark;
  readonly request: LeaseRequest | LogNote;
  /** Does not affect the state. It follows the mark, where nodes that do not know it ignore it. */
  readonly stamp?: RunStamp | undefined;
}

/** Maximum number of fields in a request. The mark comes after this many, where nodes with an older layout ignore it. */
const MAX_REQUEST_FIELDS = 3;

export function encodeEntry({
  author,
  configuration,
  id,
  mark,
  number,
  request,
  stamp,
}: LogEntry): Uint8Array {
  const fields = fieldsOf(request);
  const padding = Array.from({ length: MAX_REQUEST_FIELDS - fields.length }, () => null);
  const tail = [...markFields(mark), ...(stamp === undefined ? [] : [stamp.run, stamp.waitMs])];
  return pack([author, number, id, configuration, request.kind, ...fields, ...padding, ...tail]);
}

export function markFields({ count, digest, epoch }: LogMark): readonly number[] {
  return [epoch, count, digest];
}

/** @param fields empty for an entry in an older layout. Only its configuration has to be decoded, which reveals the mismatch. */
export function readMark(fields: readonly unknown[]): LogMark {
  if (fields.length === 0) return LOG_START;
  const [epoch, count, digest] = fields;
  return { epoch: counter(epoch), count: counter(count), digest: integer(digest) };
}

/** @throws MalformedError if the data is not a valid entry */
export function decodeEntry(data: Uint8Array): LogEntry {
  const [author, number, id, configuration, kind, ...rest] = list(unpack(data));
  const [, , , run, waitMs] = rest.slice(MAX_REQUEST_FIELDS);
  // A bad stamp must not make the entry malformed, or nodes that ignore stamps would compute another state.
  const isStamped = typeof run === "string" && typeof waitMs === "number" && waitMs >= 0;
  return {
    author: text(author),
    number: integer(number),
    id: integer(id),
    configuration: text(configuration),
    mark: readMark(rest.slice(MAX_REQUEST_FIELDS)),
    request: readRequest(text(kind), rest),
    ...(isStamped && { stamp: { run, waitMs } }),
  };
}

function readRequest(kind: string, fields: readonly unknown[]): LeaseRequest | LogNote {
  const [first, second, third] = fields;
  switch (kind) {
    case "status":
      return { kind };
    case "recover":
      return { kind, guard: text(first), floor: integer(second), first: flag(third) };
    case "read":
      return { kind, names: list(first).map(text) };
    case "expire":
      return { kind, session: text(first) as SessionId, keptAt: integer(second) };
    case "lost":
      return { kind, maxToken: integer(first), epoch: counter(second) };
    case "endGuard":
      return { kind, guard: text(first) };
    default:
      return readSessionRequest(kind, text(first) as SessionId, integer(second), third);
  }
}

function readSessionRequest(
  kind: string,
  session: SessionId,
  connection: number,
  items: unknown,
): LeaseRequest {
  const common = { session, connection };
  switch (kind) {
    case "open":
    case "renew":
    case "close":
      return { kind, ...common };
    case "acquire":
      return { kind, ...common, items: list(items).map(readAcquireItem) };
    case "confirm":
    case "attach":
      return { kind, ...common, items: list(items).map(readConfirmItem) };
    case "release":
      return { kind, ...common, items: list(items).map(readReleaseItem) };
    default:
      throw new MalformedError(`a lease request of the kind ${kind}`);
  }
}

function readAcquireItem(item: unknown): AcquireItem {
  const [name, claim, proposal, value, ticket] = list(item);
  return {
    name: text(name),
    claim: integer(claim),
    proposal: integer(proposal),
    value: bytes(value),
    ticket: ticket === null ? undefined : integer(ticket),
  };
}

function readConfirmItem(item: unknown): ConfirmItem {
  const [name, claim, token, value] = list(item);
  return { name: text(name), claim: integer(claim), token: integer(token), value: bytes(value) };
}

function readReleaseItem(item: unknown): ReleaseItem {
  const [name, claim, leave] = list(item);
  return { name: text(name), claim: integer(claim), leave: flag(leave) };
}

/** Returns a request's fields other than its kind, in the order in which the log stores them. */
function fieldsOf(request: LeaseRequest | LogNote): readonly unknown[] {
  switch (request.kind) {
    case "expire":
      return [request.session, request.keptAt];
    case "lost":
      return [request.maxToken, request.epoch];
    case "endGuard":
      return [request.guard];
    case "status":
      return [];
    case "recover":
      return [request.guard, request.floor, request.first];
    case "read":
      return [request.names];
    case "open":
    case "renew":
    case "close":
      return [request.session, request.connection];
    case "acquire": {
      const items = request.items.map(({ claim, name, proposal, ticket, value }) => [
        name,
        claim,
        proposal,
        value,
        ticket ?? null,
      ]);
      return [request.session, request.connection, items];
    }
    case "confirm":
    case "attach": {
      const items = request.items.map(({ claim, name, token, value }) => [name, claim, token, value]);
      return [request.session, request.connection, items];
    }
    case "release": {
      const items = request.items.map(({ claim, leave, name }) => [name, claim, leave]);
      return [request.session, request.connection, items];
    }
  }
}
