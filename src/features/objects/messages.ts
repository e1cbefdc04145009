import type { Outcome } from "../../kernel/errors/errors.ts";
import { MalformedError } from "../../kernel/errors/malformed.ts";
import type { Pid } from "../../kernel/ids.ts";
import type { CallSequence } from "../../kernel/internal-symbols.ts";
import type { Key, ObjectRecord } from "./store.ts";
import type { Version } from "./version.ts";

/**
 * One link of a call chain: an object waiting for a reply. `call` numbers its outgoing calls. `isStopping` marks calls from
 * `onStop`.
 */
export type CallLink = readonly [type: string, key: string, pid: Pid, call: number, isStopping?: boolean];

export function isOnStop([, , , , isStopping]: CallLink): boolean {
  return isStopping === true;
}

/** A request to run a call or a read on an object. */
export type CallRequest = readonly [
  kind: typeof CALL,
  key: Key,
  method: string,
  /** The argument array, encoded as a `Value`. */
  args: Uint8Array,
  id: string | undefined,
  /** The objects that are waiting for the reply, outermost caller first. */
  chain: readonly CallLink[],
  /** The id of the caller's per-shard queue, and how many calls from that queue the caller knows were sent back. */
  line?: number | undefined,
  heard?: number | undefined,
  /** Only in a repeat of a call with an `id`: how long ago it was first sent. */
  ageMs?: number | undefined,
  /** Makes a read wait for a change. Earlier releases ignore it, and reply at once. */
  watch?: WatchRequest | undefined,
  /** The context of the caller's span. */
  span?: string | undefined,
  /** True if an `onStop` waits for the reply. Unlike `chain`, it affects neither the gates of a closing shard nor cycles. */
  isForOnStop?: boolean | undefined,
  /** Only for a `CallSequence`: a name under which `UNWATCH` withdraws the call, and the failed calls before it. */
  sequence?: readonly [name: string, failed: CallSequence["failed"]] | undefined,
  /** Only for a one-way message: its number, which grows with each that its node sends. Nodes up to 0.5.0 ignore it. */
  sendSerial?: number | undefined,
  /** Only with `sendSerial`: what is left of the sender's `limits.callMs` since the message was sent. */
  dueInMs?: number | undefined,
];

/**
 * Asks to run a read once the object's version differs from `known`. After `waitMs`, the reply has no value. `confirms` asks instead
 * for a version that the store confirms from now on. Earlier releases ignore it.
 */
export type WatchRequest = readonly [
  id: string,
  known: Version | undefined,
  waitMs: number,
  confirms?: boolean,
];

/** A request to the host of an object type. Newer versions may append elements to each tuple. */
export type HostRequest =
  | CallRequest
  /** Hands over the states of a shard that the receiver is about to own, each with its key string. */
  | readonly [
      kind: typeof HANDOVER,
      shard: number,
      records: readonly (readonly [key: string, record: ObjectRecord])[],
    ]
  /** Looks up the object's pid without starting it. The reply's value is undefined if the object is not running. */
  | readonly [kind: typeof FIND, key: Key]
  /** Requests the host's status. The reply's value is a `HostReport`. Earlier releases ignore `checksStore`. */
  | readonly [kind: typeof REPORT, checksStore?: boolean]
  /** Continues a search for call cycles from an object. */
  | readonly [kind: typeof PROBE, key: Key, search: CycleSearch]
  /** Releases the waiting read of a watch that has ended, or withdraws a call of a sequence that has not begun. */
  | readonly [kind: typeof UNWATCH, key: Key, id: string]
  /**
   * Asks for the `sendSerial` of the oldest unanswered message from a caller's queue. With `adopts`, the host takes over the
   * sender's duties for all of them. Only for hosts that advertise `holdsSends`.
   */
  | readonly [kind: typeof HELD, queueId: number, adopts: boolean]
  /** Asks the host to claim a key of `StoreComparison`. The reply's value is true if it has. Only for hosts with `comparesStores`. */
  | readonly [kind: typeof COMPARE, rank: number]
  | StateChunk;

/**
 * Carries a chunk of a `StateRequest` of `total` bytes, or else asks for the reply from `offset` on. The value that answers the last
 * chunk, and each such question, is the reply's `[total, chunk]`. Only for hosts that advertise `stateVersion`.
 */
export type StateChunk = readonly [
  kind: typeof STATES,
  id: string,
  offset: number,
  total?: number,
  chunk?: Uint8Array,
];

export const CALL = 0;
export const HANDOVER = 1;
export const FIND = 2;
export const REPORT = 3;
export const PROBE = 4;
export const UNWATCH = 5;
export const STATES = 6;
export const HELD = 7;
export const COMPARE = 8;

/** Special method name that only starts the object. Hosts that do not know it reply that there is no such method. */
export const WAKE = "";

/** A search for a deadlock. It follows the calls that objects are waiting for until it reaches `goal`, where it began. */
export interface CycleSearch {
  /** The call that the search followed to reach this object. */
  readonly by: CallLink;
  readonly goal: CallLink;
  /** Identifies the search. Nodes before 0.6.0 neither set it nor pass it on. */
  readonly id?: string | undefined;
  readonly steps: number;
}

/** A host's reply. An error thrown by the call is not a reply: it fails the underlying call to the host process. */
export type HostReply =
  | readonly [kind: typeof VALUE, value: unknown]
  /** Not started: this node does not own `shard`. `sentBack` counts the calls sent back to the caller's queue. */
  | readonly [kind: typeof NOT_OWNER, shard: number, sentBack?: number]
  /** Not started: the object could not be activated. */
  | readonly [kind: typeof NOT_STARTED, cause: unknown]
  /** Not started: too many calls are waiting, or too many objects are active. */
  | readonly [kind: typeof FULL, limit: string, allowed: number]
  /** Not started: the call would wait for itself and deadlock. */
  | readonly [kind: typeof CYCLE, chain: readonly CallLink[]]
  /** Another node took the object over, or it stopped before its state was saved. `isFinal` forbids a retry even with an `id`. */
  | readonly [kind: typeof MOVED, outcome: Outcome, isFinal?: boolean | undefined]
  /** Not started: the type has no call or read of that name. */
  | readonly [kind: typeof NO_METHOD, known: readonly string[]]
  /** The call's return value, encoded as a `Value`. For a call with an `id`, also the owner's claim number in the store. */
  | readonly [kind: typeof RETURNED, answer: Uint8Array, turn?: bigint]
  /** The call threw after it had saved some of its changes. */
  | readonly [kind: typeof PARTLY_SAVED, cause: unknown]
  /** The reply to a watch: the read's encoded value, unless the version is the known one or older. */
  | readonly [kind: typeof WATCHED, version: Version, value?: Uint8Array | undefined, isConfirmed?: boolean];

export const VALUE = 0;
export const NOT_OWNER = 1;
export const NOT_STARTED = 2;
export const FULL = 3;
export const CYCLE = 4;
export const MOVED = 5;
export const NO_METHOD = 6;
export const RETURNED = 7;
export const PARTLY_SAVED = 8;
export const WATCHED = 9;

/**
 * Validates the outer shape of a request. Its contents are a matter between the caller and the object.
 *
 * @throws MalformedError
 */
export function readRequest(message: unknown): HostRequest {
  if (Array.isArray(message)) {
    const [kind, key, method, args, id, chain, queueId, acknowledged] = message as readonly unknown[];
    const hasValidId = id === undefined || typeof id === "string";
    const isMethod = typeof method === "string" && args instanceof Uint8Array;
    const hasValidQueue =
      queueId === undefined || (typeof queueId === "number" && typeof acknowledged === "number");
    const isCall = kind === CALL && isMethod && Array.isArray(chain) && hasValidId && hasValidQueue;
    if (isCall && (typeof key === "string" || Array.isArray(key))) return message as unknown as HostRequest;
    if (kind === HELD && typeof key === "number") return [HELD, key, method === true];
    if (kind === COMPARE && typeof key === "number") return [COMPARE, key];
    if (kind === REPORT) return [REPORT, key === true];
    const isChunk = id === undefined || (id instanceof Uint8Array && Number.isSafeInteger(args));
    if (kind === STATES && typeof key === "string" && Number.isSafeInteger(method) && isChunk)
      return message as unknown as HostRequest;
    if ((kind === FIND || kind === UNWATCH) && (typeof key === "string" || Array.isArray(key)))
      return message as unknown as HostRequest;
    const isProbe = kind === PROBE && typeof method === "object" && method !== null;
    if (isProbe && (typeof key === "string" || Array.isArray(key))) return message as unknown as HostRequest;
    if (kind === HANDOVER && typeof key === "number" && Array.isArray(method))
      return message as unknown as HostRequest;
  }
  throw new MalformedError("not a request to the host of an object type");
}
