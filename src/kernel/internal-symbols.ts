import type { Pid } from "./ids.ts";

/** Registered symbols, because an add-on may come from another copy of this package than its node. */
const INTERNAL = Symbol.for("rollcall.internal");
const FILTER = Symbol.for("rollcall.filter");
const ONE_WAY = Symbol.for("rollcall.oneWay");
const URGENT = Symbol.for("rollcall.urgent");
const EVICTION = Symbol.for("rollcall.eviction");
const SEQUENCE = Symbol.for("rollcall.sequence");
/** A method of a watch: see `confirmWatch`. */
export const CONFIRM = Symbol.for("rollcall.confirm");
/** A property of a watch: see `refusalOf`. */
export const REFUSAL = Symbol.for("rollcall.refusal");
/** A method of a node: see `checkShare`. */
export const CHECK_SHARE = Symbol.for("rollcall.checkShare");
/** A property of a node: the set of functions with which add-ons report their clients. */
export const CLIENT_SOURCES = Symbol.for("rollcall.clientSources");
/** A method of a node: see `startingServicesOf`. */
export const STARTING_SERVICES = Symbol.for("rollcall.startingServices");
/** A method of a node: see `leaseProblemOf`. */
export const LEASE_PROBLEM = Symbol.for("rollcall.leaseProblem");
/** A method of a lock: see `fencesOf`. */
export const FENCES = Symbol.for("rollcall.fences");
/** A property of the argument of a job that runs under a lease: see `leaseOf`. */
export const LEASE = Symbol.for("rollcall.lease");
/** A method of a node: see `isOffBus`. */
export const OFF_BUS = Symbol.for("rollcall.offBus");
/** A method of a node: see `waitForOutbox`. */
export const WAIT_FOR_OUTBOX = Symbol.for("rollcall.waitForOutbox");
/** A method of a node: see `onMissedNode`. */
export const ON_MISSED_NODE = Symbol.for("rollcall.onMissedNode");
/** A method of a node: see `wentAway` in `api/launch.ts`. */
export const WENT_AWAY = Symbol.for("rollcall.wentAway");

/** A method of a node: it checks `timeoutMs` and `signal`, and returns the timeout, by default `limits.callMs`. */
export const CALL_TIMEOUT = Symbol.for("rollcall.callTimeout");

/** The key of a node's `WarnIfSlow`. */
export const WARN_IF_SLOW = Symbol.for("rollcall.warnIfSlow");

/** Makes a node report a callback that an add-on runs, if its promise is still pending after `limits.slowCallbackMs`. */
export type WarnIfSlow = (
  promise: Promise<unknown>,
  describe: () => { readonly callback: string; readonly subject: string; readonly details: object },
) => void;

/** Each channel server joins the group of this prefix and its name, so that HTTP services know which topics belong to channels. */
export const CHANNELS_GROUP_PREFIX = "rollcall.channels:";

/** The NATS bridges that have a feed join the group of this prefix, its name and its subject. */
export const FEED_GROUP_PREFIX = "rollcall.feed:";

/** Nodes whose callers wait long for permits, or beside a waiting writer, join the group of this prefix and the lock's name. */
export const LOCK_GROUP_PREFIX = "rollcall.lock:";

export const HISTORY_TYPE_PREFIX = "rollcall.history.";

/** The instances of a service join the group of this prefix and its name. */
export const SERVICE_GROUP_PREFIX = "services:";

/** An instance is in the group of this prefix instead while its `ready` check fails, so that operators still see it. */
export const UNREADY_GROUP_PREFIX = "rollcall.unready:";

/**
 * Scope of the names that record who owns each object shard. Exempt from `limits.tableBytes`: they are few, and shards must be
 * able to move while the tables are full.
 */
export const SHARD_SCOPE = "rollcall:objects";

/** Members of this group list the object types that their node has called but that no node hosts. */
export const UNHOSTED_GROUP = "objects-missed";

/**
 * Marks the options of something that Rollcall does for itself. A call, send or registration gets no span. A process or listener
 * gets a private pid, which HTTP clients cannot send to.
 */
export function asInternal<const O extends object>(options: O): O {
  return { [INTERNAL]: true, ...options };
}

const PACKAGES = Symbol.for("rollcall.packages");
/** Spread into the options of `startNode` if no cluster name was given. On the embedded bus, the node refuses other packages. */
export const OWN_PACKAGE: object = { [PACKAGES]: "own" };
/** Spread into those of Rollcall's own programs, which belong to no package. */
export const ANY_PACKAGE: object = { [PACKAGES]: "any" };

export function packagesOf(options: object): "own" | "any" | undefined {
  return (options as { [PACKAGES]?: "own" | "any" })[PACKAGES];
}

/**
 * An option of `startNode`: the one name, service or object type that the node will address. It fetches only the entries that
 * this needs, so other lookups give wrong results.
 */
export const TARGET = Symbol.for("rollcall.target");

/** An option of `startNode`: the node belongs to a command that holds no names, and has no say in whether other nodes start. */
export const COMMAND = Symbol.for("rollcall.command");

/** An option of `startNode`: called with the sender of each frame that is dropped for its secret. The log names only a few. */
export const ON_OTHER_SECRET = Symbol.for("rollcall.onOtherSecret");

/** An option of `createPubSub`: this node only follows the routing of the others, and has no say in it. */
export const FOLLOWS_ROUTING = Symbol.for("rollcall.followsRouting");

/** A spawn option for a process of Rollcall's own that needs a public pid. `inspect()` does not count it. */
export const HELPER = Symbol.for("rollcall.helper");

/** An option of `strictNames.register` with `wait`: the waiter's place in the queue, lowest first, in place of the last one. */
export const TICKET = Symbol.for("rollcall.ticket");

const IMMUTABLE = Symbol.for("rollcall.immutable");

/**
 * Spread into the definition of an object whose calls never modify `self.state`, but assign a new one. The state is then not copied
 * for each call, and without a store it is encoded only when it leaves the object. The definition must have no schema.
 *
 * @param sizeOf estimates the encoded size of a state, and must not fall short of it
 */
export function immutableState<S extends object>(sizeOf: (state: S) => number): object {
  return { [IMMUTABLE]: sizeOf };
}

/** Returns the function that was given to `immutableState`, if any. */
export function stateSizerOf(definition: object): ((state: unknown) => number) | undefined {
  return (definition as { [IMMUTABLE]?: (state: unknown) => number })[IMMUTABLE];
}

export function isInternal(options: unknown): boolean {
  return typeof options === "object" && options !== null && INTERNAL in options;
}

/** Marks the options of `names.unregister` as those of an operator's eviction, which the watchers on all nodes then see. */
export function asEviction<const O extends object>(options: O): O {
  return { ...options, [EVICTION]: true };
}

export function isEviction(options: unknown): boolean {
  return typeof options === "object" && options !== null && EVICTION in options;
}

/** Marks the options of a call to a service as those of a one-way message. The call resolves when the method has started. */
export function asOneWay<const O extends object>(options: O): O {
  return { ...options, [ONE_WAY]: true };
}

export function isOneWay(options: object | undefined): boolean {
  return options !== undefined && ONE_WAY in options;
}

/** Marks the options of a send that is a request or its reply. Like a call that is alone, it leaves before the end of the turn. */
export function asUrgent<const O extends object>(options: O): O {
  return { ...options, [URGENT]: true };
}

export function isUrgent(options: object | undefined): boolean {
  return options !== undefined && URGENT in options;
}

/** Calls with an `id` that one client makes to an object in order, and repeats if it loses their replies. */
export interface CallSequence {
  /** Earlier calls that have failed. The object saves them with this one, so that a repeat of them cannot run after it. */
  readonly failed: readonly (readonly [method: string, id: string])[];
  /** Withdraws the call if it has not begun. Otherwise the call still gets its reply. */
  readonly ended: AbortSignal;
}

/** Marks the options of a call as part of a sequence. The object then also remembers an error that the call throws. */
export function inSequence<const O extends object>(options: O, sequence: CallSequence): O {
  return { ...options, [SEQUENCE]: sequence };
}

export function sequenceOf(options: object | undefined): CallSequence | undefined {
  return (options as { [SEQUENCE]?: CallSequence } | undefined)?.[SEQUENCE];
}

/** Resolves with true if the watch now has a value that the store has confirmed, and so none of a former owner. Never rejects. */
export async function confirmWatch(watch: object): Promise<boolean> {
  return (await (watch as { [CONFIRM]?: () => Promise<boolean> })[CONFIRM]?.()) === true;
}

/** Returns the message of the error with which a read has refused the watch. */
export function refusalOf(watch: object): string | undefined {
  return (watch as { [REFUSAL]?: string })[REFUSAL];
}

/** True while the node has no connection to the bus. */
export function isOffBus(node: object): boolean {
  return (node as { [OFF_BUS]?: () => boolean })[OFF_BUS]?.() ?? false;
}

/** After the outbox has refused a message for this process, resolves when it is time to try again. */
export function waitForOutbox(node: object, to: Pid): Promise<unknown> | undefined {
  return (node as { [WAIT_FOR_OUTBOX]?: (to: Pid) => Promise<unknown> })[WAIT_FOR_OUTBOX]?.(to);
}

/** Calls `run` each time another node may have come and gone while this one was off the bus or blocked, until `signal` aborts. */
export function onMissedNode(node: object, run: () => void, signal: AbortSignal): void {
  (node as { [ON_MISSED_NODE]?: (run: () => void, signal: AbortSignal) => void })[ON_MISSED_NODE]?.(
    run,
    signal,
  );
}

/** Returns the services that have an instance on this node whose `ready` check has never succeeded. */
export function startingServicesOf(node: object): readonly string[] {
  return (node as { [STARTING_SERVICES]?: () => readonly string[] })[STARTING_SERVICES]?.() ?? [];
}

/** Says why the node's lease servers have not worked yet: it has reached no majority of them, or its peers use other ones. */
export function leaseProblemOf(node: object): string | undefined {
  return (node as { [LEASE_PROBLEM]?: () => string | undefined })[LEASE_PROBLEM]?.();
}

/** A strict name with its holder's token. Only the tokens of one namespace, scope and name are ordered. */
export interface Fence {
  readonly namespace: string;
  readonly scope: string;
  readonly name: string;
  readonly token: bigint;
}

/** Returns each strict name that a lock was granted, or undefined if the value is no lock. */
export function fencesOf(lock: unknown): readonly Fence[] | undefined {
  return (lock as { [FENCES]?: () => readonly Fence[] } | null | undefined)?.[FENCES]?.();
}

/** Returns the lease under which a job runs. It outlasts the job's own `signal`, so that the job can save its work as it stops. */
export function leaseOf(argument: unknown): unknown {
  return (argument as { [LEASE]?: unknown } | null | undefined)?.[LEASE];
}

/** The objects that one user has caused to run. */
export interface ObjectShare {
  readonly objects: number;
  readonly bytes: number;
  /** True if another user has just needed this user's objects or watches. */
  readonly isYielding: boolean;
}

/** A limit on objects or watches that is used up. */
export interface FullLimit {
  readonly limit: string;
  readonly allowed: number;
  /** A user with more objects than this has a large share. */
  readonly largeObjects: number;
}

/**
 * Keeps a reserve of memory from a user with a large share, and the last objects and watches from one who is yielding.
 *
 * @param addedBytes what the user is about to add to the object, or 0 for a join
 * @throws LimitExceededError
 */
export function checkShare(
  node: object,
  type: string,
  key: string,
  share: ObjectShare,
  addedBytes: number,
): FullLimit | undefined {
  type Check = (type: string, share: ObjectShare, addedBytes: number, key: string) => FullLimit | undefined;
  return (node as { [CHECK_SHARE]?: Check })[CHECK_SHARE]?.(type, share, addedBytes, key);
}

/**
 * Decides whether a message may enter a process's mailbox. It runs on arrival, when the tables have all that the sender wrote
 * before. By the time the handler runs, they may show later changes. It must not throw.
 *
 * @param group the group that the message was published to, if any
 */
export interface MessageFilter {
  (
    delivery: { readonly from: Pid | undefined; readonly message: unknown },
    scope?: string,
    group?: string,
  ): boolean;
  /** Called if the mailbox has no room for the message that the filter has just accepted. */
  onDropped?(): void;
  /** The queue into which the handler moves its messages. `inspect()` counts it as part of the mailbox. */
  stream?: { readonly unreadCount: number; readonly bytes: number };
}

/** Adds a filter to the options of `spawn`. */
export function withFilter<const O extends object>(options: O, filter: MessageFilter): O {
  return { ...options, [FILTER]: filter };
}

export function filterOf(options: object): MessageFilter | undefined {
  return FILTER in options ? (options[FILTER] as MessageFilter) : undefined;
}

/** The groups of a singleton's candidates, and of the hosts of a family of singletons. */
export const SINGLETON_GROUP_PREFIX = "singleton:";
export const FAMILY_GROUP_PREFIX = "singletons:";

/** The group of a schedule's nodes, and the strict name of its holder, are this prefix and its name. */
export const SCHEDULE_PREFIX = "rollcall.schedule:";
