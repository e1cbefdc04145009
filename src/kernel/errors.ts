import type { NodeId, Pid } from "./ids.ts";
import { quote } from "./quote.ts";

/**
 * The base of every error this library throws or rejects with. `code` is stable across versions; the message is not.
 * There is one class for each thing a caller can do differently.
 */
export abstract class RollcallError extends Error {
  abstract readonly code: string;
  /** Of a failed call to an object: what became of the state. `none` also marks a call that a process refused before it began. */
  declare readonly outcome?: Outcome;

  constructor(message: string, options?: ErrorOptions) {
    super(message, options);
    this.name = new.target.name;
  }
}

/**
 * What a failed call to an object has done. `none`: it has not begun. `unsaved`: it began, and the object's state is as before, or
 * as the call's last `self.save()` left it; what it did elsewhere stands. `unknown`: it may have changed the state. Give the call an `id`, and it is repeated safely.
 */
export type Outcome = "none" | "unsaved" | "unknown";

/** The name has a live holder. Use `reregister` to take it over, or wait for it to go. */
export class NameTakenError extends RollcallError {
  readonly code = "NAME_TAKEN";

  constructor(
    readonly takenName: string,
    readonly holder: Pid,
    remedy = "To wait until it is free, set `wait: true`. To replace that process on purpose, use reregister().",
  ) {
    super(`The name ${quote(takenName)} is held by ${holder}. ${remedy}`);
  }
}

/** Strict names need lease servers, and `startNode` was given none. */
export class NoLeasesError extends RollcallError {
  readonly code = "NO_LEASES";

  constructor() {
    super(
      'Strict names need lease servers. Pass `leases` to startNode(), such as redisLeases() from "rollcall/redis".',
    );
  }
}

/** Too few lease servers take part: nothing was registered, and nothing is known. Try again when they are back. */
export class NoQuorumError extends RollcallError {
  readonly code = "NO_QUORUM";
  /** How many take part. */
  readonly reached: number;
  readonly needed: number;
  /** How many answer and keep out for now, because they were started, wiped, or left alone by all nodes. */
  readonly keptOut: number;

  constructor(operation: string, servers: number, quorum: QuorumSeen) {
    super(`${operation} failed. ${whatIsMissing(servers, quorum)}`);
    this.reached = quorum.reached;
    this.needed = quorum.needed;
    this.keptOut = quorum.keptOut;
  }
}

interface QuorumSeen {
  readonly reached: number;
  readonly needed: number;
  readonly keptOut: number;
  /** 0: nobody knows for how long. */
  readonly keptOutMs: number;
  /** Those that answer that they cannot. */
  readonly refusing?: { readonly servers: number; readonly reason: string } | undefined;
}

function whatIsMissing(
  servers: number,
  { keptOut, keptOutMs, needed, reached, refusing }: QuorumSeen,
): string {
  const sentences = [`Not enough lease servers are available: ${reached} of ${servers} (${needed} needed).`];
  if (keptOut > 0) {
    const when = keptOutMs > 0 ? `in up to ${(keptOutMs / 1_000).toFixed(1)} s` : "soon";
    sentences.push(`${keptOut} recently started, lost data or were idle, and will be available ${when}.`);
  }
  if (refusing !== undefined)
    sentences.push(`${refusing.servers} answered with an error: ${refusing.reason}.`);
  const silent = servers - reached - keptOut - (refusing?.servers ?? 0);
  if (silent > 0) sentences.push(`${silent} cannot be reached.`);
  return sentences.join(" ");
}

/**
 * The lease servers' votes do not tell whether somebody holds the name, and who may hold it did not answer. It will be known when
 * votes have run out: try again.
 */
export class IndeterminateError extends RollcallError {
  readonly code = "INDETERMINATE";

  constructor(
    readonly unclearName: string,
    options?: ErrorOptions,
  ) {
    super(`Cannot determine who holds ${quote(unclearName)} right now. Try again in a few seconds.`, options);
  }
}

/** Why the signal of a lease is aborted: it cannot be proven any more that the name is held. Register it anew. */
export class LeaseLostError extends RollcallError {
  readonly code = "LEASE_LOST";

  constructor(
    readonly lostName: string,
    readonly token: bigint,
  ) {
    super(
      `The lease for ${quote(lostName)} (token ${token}) was lost, so another process may get the name. Stop the work that it protects, then register again.`,
    );
  }
}

/**
 * The callee's handler threw. `cause` is what it threw, as far as that can be carried between nodes, and the same when the callee
 * is on this one. An error arrives as an `Error` of the same `name`, `message`, `code` (when that is text) and `stack`, which is
 * the callee's, with up to 4 of the `cause`s behind it, told likewise; long texts are cut (a stack at 4,096 characters). Not
 * carried: the class, so `instanceof` tells nothing (look at `name` or `code`), and other properties. Anything else that was
 * thrown arrives as the value it is.
 */
export class CallFailedError extends RollcallError {
  readonly code = "CALL_FAILED";

  /** @param call what to call it, if it was one to an object */
  constructor(
    readonly callee: Pid,
    cause: unknown,
    call = `The call to ${callee}`,
  ) {
    super(`${call} failed: ${describeCause(cause)}`, { cause });
  }
}

/**
 * The callee would have to answer before it can: it handles one message at a time, and the one that it is busy with led to this
 * call. `circle` names who waits for whom, the callee first and last. Use `send`, call when the handler has returned, or give
 * the process more `concurrency`.
 */
export class CallCircleError extends RollcallError {
  readonly code = "CALL_CIRCLE";

  /** @param objects what to call them, if they are objects */
  constructor(
    readonly circle: readonly Pid[],
    objects?: readonly string[],
  ) {
    super(
      objects === undefined
        ? `This call would wait for itself forever: ${circle.join(" → ")}. Use send(), or set \`concurrency\`.`
        : `This call would wait for itself forever: ${objects.join(" → ")}. Make it a read, or call later.`,
    );
  }
}

/**
 * Another node has taken the object over, or it had to end before its state was saved. See `outcome` for what became of the call, and
 * call again.
 */
export class ObjectMovedError extends RollcallError {
  readonly code = "OBJECT_MOVED";

  constructor(
    readonly type: string,
    readonly key: string | readonly string[],
    outcome: Outcome,
  ) {
    super(
      `The object ${type} ${quote(key)} moved during the call, which ${outcome === "unknown" ? "may have changed its state" : "has not changed its state"}.`,
    );
  }
}

/** Nobody holds the name. */
export class NoSuchNameError extends RollcallError {
  readonly code = "NO_SUCH_NAME";

  constructor(
    readonly missingName: string,
    hint = "",
  ) {
    super(`No process holds the name ${quote(missingName)}.${hint}`);
  }
}

/** The process has ended, or never was. */
export class NoSuchProcessError extends RollcallError {
  readonly code = "NO_SUCH_PROCESS";

  constructor(readonly pid: Pid) {
    super(`The process ${pid} does not exist or has ended.`);
  }
}

/** The process is present in this topic under this key already. Use `update`. */
export class AlreadyTrackedError extends RollcallError {
  readonly code = "ALREADY_TRACKED";

  constructor(
    readonly pid: Pid,
    readonly topic: string,
    readonly key: string,
  ) {
    super(`${pid} is already tracked in topic ${quote(topic)} with key ${quote(key)}. Use update().`);
  }
}

/** The process is not present in this topic under this key. */
export class NotTrackedError extends RollcallError {
  readonly code = "NOT_TRACKED";

  constructor(
    readonly pid: Pid,
    readonly topic: string,
    readonly key: string,
  ) {
    super(`${pid} is not tracked in topic ${quote(topic)} with key ${quote(key)}. Use track().`);
  }
}

/** The operation is for processes of this node only. */
export class NotLocalError extends RollcallError {
  readonly code = "NOT_LOCAL";

  constructor(
    readonly pid: Pid,
    operation: string,
  ) {
    super(`${operation} only accepts processes of this node. ${pid} is on another node.`);
  }
}

/**
 * The node is not reachable from here: what it was asked to do may or may not have happened. Or it is leaving (`drain`, `stop`)
 * and said so: then its processes get no more names, and nothing has happened.
 */
export class NodeDownError extends RollcallError {
  readonly code = "NODE_DOWN";

  constructor(
    readonly node: NodeId,
    why: "down" | "leaving" = "down",
  ) {
    super(
      why === "down"
        ? `Node ${node} is down.`
        : `Node ${node} is shutting down and accepts no new registrations.`,
    );
  }
}

/** The time allowed has passed. `lagging` names the nodes that were waited for, where that is known. */
export class TimeoutError extends RollcallError {
  readonly code = "TIMEOUT";

  constructor(
    operation: string,
    readonly timeoutMs: number,
    readonly lagging: readonly NodeId[] = [],
    hint = "",
    /** Names the slow callback that the call waited for, if the callee reported one. */
    readonly blockedBy?: string | undefined,
  ) {
    const nodes = lagging.length > 0 ? ` These nodes did not answer: ${lagging.join(", ")}.` : "";
    const blocked = blockedBy === undefined ? "" : ` ${blockedBy}`;
    super(`${operation} timed out after ${timeoutMs} ms.${nodes}${hint}${blocked}`);
  }
}

/**
 * A named limit was reached. `limit` is the option under `limits` that sets it, or `timeoutMs` for a call that was refused
 * because it could not have been answered in time.
 *
 * The message is `what`, with the limit behind it.
 */
export class LimitExceededError extends RollcallError {
  readonly code = "LIMIT_EXCEEDED";

  constructor(
    readonly limit: string,
    readonly allowed: number,
    what: string,
    most = `limits.${limit} is ${allowed}`,
  ) {
    super(`${what} (${most}).`);
  }
}

/**
 * An argument or option is wrong. `path` says which, and `expected` what it must be. A `value` that must not be shown is
 * `"(hidden)"`.
 */
export class InvalidArgumentError extends RollcallError {
  readonly code = "INVALID_ARGUMENT";

  constructor(
    readonly path: string,
    readonly value: unknown,
    readonly expected: string,
    message = value === "(hidden)"
      ? `${path} must be ${expected}.`
      : `${path} is ${quote(value)}. It must be ${expected}.`,
  ) {
    super(message);
  }
}

/** @param owner whose option it would be, such as `call()` */
export function unknownOption(
  path: string,
  value: unknown,
  {
    option,
    owner,
    known,
  }: { readonly option: string; readonly owner: string; readonly known: Iterable<string> },
): InvalidArgumentError {
  const names = [...known].join(", ");
  const message = `Unknown option ${quote(option)} for ${owner}. Known options: ${names}.`;
  return new InvalidArgumentError(path, value, `one of ${names}`, message);
}

/** A live node of the same name and cluster was found. Give this one another name, or stop the other. */
export class DuplicateNodeError extends RollcallError {
  readonly code = "DUPLICATE_NODE";

  constructor(readonly other: NodeId) {
    super(`Another running node already uses this name: ${other}.`);
  }
}

/**
 * The node was stopped, or drains and takes no new work, or its bus connection has closed for good. From `startNode`: the bus
 * could not be reached, or its port is taken by something else. The message says which.
 */
export class BusClosedError extends RollcallError {
  readonly code = "BUS_CLOSED";

  constructor(message = "This node has been stopped.", options?: ErrorOptions) {
    super(message, options);
  }
}

/** The bus refused this node's credentials. */
export class UnauthorizedError extends RollcallError {
  readonly code = "UNAUTHORIZED";
}

/** The nodes of the cluster speak no protocol version that this one speaks. */
export class IncompatibleVersionError extends RollcallError {
  readonly code = "INCOMPATIBLE_VERSION";

  constructor(
    readonly node: NodeId,
    readonly theirs: readonly [number, number],
    readonly ours: readonly [number, number],
  ) {
    super(
      `Node ${node} uses protocol versions ${theirs[0]} to ${theirs[1]}. This node uses ${ours[0]} to ${ours[1]}. Upgrade the older one first.`,
    );
  }
}

/** A rule of this library was broken by this library: a bug. Please report it. */
export class InvariantError extends RollcallError {
  readonly code = "INVARIANT";
}

export function invariant(holds: boolean, rule: string): asserts holds {
  if (!holds) throw new InvariantError(`Bug in Rollcall, please report it. This rule was broken: ${rule}`);
}

/** What was thrown, in words. */
export function messageOf(error: unknown): string {
  try {
    return String(error instanceof Error ? error.message || error.name : error);
  } catch {
    // Users' code can throw anything, such as an object without a prototype.
    return "a value that cannot be printed";
  }
}

function describeCause(cause: unknown): string {
  return cause instanceof Error ? cause.message : quote(cause);
}

/** Stands on the errors of all copies of this package. */
const OF_ANY_COPY = Symbol.for("rollcall.error");

/** By code: names of classes are not the same in a bundle that was made small. */
const CLASSES: ReadonlyMap<unknown, unknown> = new Map<string, unknown>([
  ["ALREADY_TRACKED", AlreadyTrackedError],
  ["BUS_CLOSED", BusClosedError],
  ["CALL_CIRCLE", CallCircleError],
  ["CALL_FAILED", CallFailedError],
  ["DUPLICATE_NODE", DuplicateNodeError],
  ["INCOMPATIBLE_VERSION", IncompatibleVersionError],
  ["INDETERMINATE", IndeterminateError],
  ["INVALID_ARGUMENT", InvalidArgumentError],
  ["INVARIANT", InvariantError],
  ["LEASE_LOST", LeaseLostError],
  ["LIMIT_EXCEEDED", LimitExceededError],
  ["NAME_TAKEN", NameTakenError],
  ["NODE_DOWN", NodeDownError],
  ["NOT_LOCAL", NotLocalError],
  ["NOT_TRACKED", NotTrackedError],
  ["NO_LEASES", NoLeasesError],
  ["NO_QUORUM", NoQuorumError],
  ["NO_SUCH_NAME", NoSuchNameError],
  ["NO_SUCH_PROCESS", NoSuchProcessError],
  ["OBJECT_MOVED", ObjectMovedError],
  ["TIMEOUT", TimeoutError],
  ["UNAUTHORIZED", UnauthorizedError],
]);

/**
 * A program may have several copies of this package, such as the installed one and one in a bundle: `instanceof` holds for the
 * errors of all of them.
 */
function isInstance(this: unknown, value: unknown): boolean {
  if (Function.prototype[Symbol.hasInstance].call(this, value)) return true;
  if (typeof value !== "object" || value === null || !(OF_ANY_COPY in value) || !("code" in value))
    return false;
  return this === RollcallError || (this !== undefined && this === CLASSES.get(value.code));
}

Object.defineProperty(RollcallError.prototype, OF_ANY_COPY, { value: true });
Object.defineProperty(RollcallError, Symbol.hasInstance, { value: isInstance });
