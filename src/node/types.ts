import type { NameEvent } from "../global/types.ts";
import type { GroupEvent, Member } from "../groups/types.ts";
import type { RollcallError } from "../kernel/errors.ts";
import type { NodeId, Pid } from "../kernel/ids.ts";
import type { Down, NodeEvent, NodeView } from "../monitor/types.ts";
import type { Key } from "../objects/store.ts";
import type { AnyObjectType, HostOptions, ObjectCallOptions, ObjectHost, Remote } from "../objects/types.ts";
import type { Registration, Resolver } from "../resolve/types.ts";
import type {
  AnyHandler,
  Handler,
  HandlerContext,
  PidLike,
  Process,
  SpawnOptions,
  WaitingOptions,
  WatchIterator,
  WatchOptions,
} from "../runtime/types.ts";
import type { NodeStats } from "./stats.ts";
import type { StrictNames } from "./strict/types.ts";

/** The holder of a name. */
export interface NameAddress {
  readonly name: string;
  /** One that this node has opened. Default: `default`. */
  readonly scope?: string | undefined;
}

/** The holder of a strict name. */
export interface StrictNameAddress {
  readonly strictName: string;
  /** One that this node has opened. Default: `default`. */
  readonly scope?: string | undefined;
}

/**
 * An object, by the name of its type and its key. Messages to it are `{ call, args }`, with the name of a call or read: what
 * `node.object` does, for programs that do not know the type.
 */
export interface ObjectAddress {
  readonly object: string;
  readonly key: Key;
}

/** A message to an object. */
export interface ObjectMessage {
  /** The name of a call or read of its type. */
  readonly call: string;
  /** Default: none. */
  readonly args?: readonly unknown[] | undefined;
  /** As the option of `node.object`: the call is repeated until the time is up, and changes the state once. */
  readonly id?: string | undefined;
}

/**
 * Whom a message is for. A name stands for its holder at the time of sending, as this node knows it.
 *
 * A strict name is looked up, unless this node has heard of its holder lately; and whether that one still holds it is judged on
 * its node right before the handler runs. If not, a call looks it up anew, and a send is counted as undelivered.
 */
export type Address = Pid | Process | NameAddress | StrictNameAddress;

/** Every member of a group. */
export interface GroupAddress {
  readonly group: string;
  readonly scope?: string | undefined;
}

/** What can be monitored. A name stands for its holder now, and an object for what runs now: it is not started. */
export type MonitorTarget = Pid | Process | { readonly node: NodeId } | NameAddress | ObjectAddress;

/**
 * One running member of a cluster.
 *
 * After `stop()` every method throws, or rejects with, `BusClosedError`; only `stop()` itself can be called again. Arguments of
 * the wrong form throw `InvalidArgumentError` before anything happens; so does an option that the method does not know.
 */
export interface ClusterNode extends AsyncDisposable {
  /** `name@incarnation`: fresh at each start. */
  readonly id: NodeId;
  readonly name: string;
  readonly cluster: string;
  /** The names of scope `default`. */
  readonly names: Names;
  /** The strict names of scope `default`. */
  readonly strictNames: StrictNames;
  /** The groups of scope `default`. */
  readonly groups: Groups;

  /**
   * Opens a sub-cluster with tables of its own, which only the nodes that opened it hold. Opening a scope again gives the same
   * one; a `resolve` given then replaces the earlier.
   *
   * @throws TimeoutError after `limits.startMs`, unless `timeoutMs` says otherwise
   * @throws LimitExceededError over `limits.scopes`
   */
  scope(scope: string, options?: ScopeOptions): Promise<Scope>;

  /** The live nodes as this one sees them, itself included. */
  nodes(): readonly NodeView[];

  /** The live nodes first, as a `state` event, then each change. A reader that falls behind gets a `resync`. */
  watchNodes(options?: WatchOptions): WatchIterator<NodeEvent>;

  /**
   * Starts a process. Without a handler it is there to hold names and memberships: a call to it fails.
   *
   * If the handler's message has a type, `call` to the process has that of the answer. It is taken at its word: nobody looks at what
   * is sent.
   *
   * @throws LimitExceededError over `limits.processes`
   */
  spawn(handler?: AnyHandler, options?: SpawnOptions): Process;
  spawn<Message, Answer>(handler: Handler<Message, Answer>, options?: SpawnOptions): Process<Message, Answer>;

  /**
   * Takes part in something that runs once in the cluster. Every node calls this; one of them has the name, and runs `start`. When
   * that node leaves, crashes, or `start` throws there, another does. Reached by its name: `{ name }`, or `{ strictName }`.
   *
   * @throws InvalidArgumentError, also if another node takes part with another `strict`
   */
  singleton<T>(name: string, start: (role: Role<T>) => Started<T>, options?: SingletonOptions): Singleton;

  /**
   * Takes part in running the objects of a type. They are spread over all nodes that host it, and each runs on one of them.
   *
   * @throws InvalidArgumentError also when another node hosts the type with other settings
   * @throws BusClosedError when the node drains
   */
  host(type: AnyObjectType, options?: HostOptions): ObjectHost;

  /**
   * An object, wherever it runs. Getting it does nothing: its first call starts it. Calls of one node to one object begin in order.
   * Calls fail with what the object threw as the `cause` of a `CallFailedError`. `outcome` of an error says what became of the
   * state.
   */
  object<D extends AnyObjectType>(type: D, key: Key, options?: ObjectCallOptions): Remote<D>;

  /**
   * Tells, once, when the target dies; at once if it is dead already, the name has no holder, or the object does not run. Like `erlang:monitor/2`, except
   * that what a node was told of an unreachable process is `nodeDown`: the process may live.
   *
   * @throws LimitExceededError over `limits.monitors`
   */
  monitor(target: MonitorTarget): Monitor;

  /**
   * Fire and forget: at most once, in order between one sender and one receiver. A dead or unknown addressee is counted, and not
   * an error.
   *
   * @throws LimitExceededError when the message is over `limits.messageBytes`, or the outbound queue is full (`outboundBytes`):
   *   `flushed()` waits until it is not
   */
  send(to: Address | ObjectAddress, message: unknown, options?: SendOptions): void;

  /**
   * Sends a message and waits for what the handler returns: a copy of it. Like `GenServer.call`.
   *
   * @throws CallFailedError when the handler threw; its `cause` tells name, message, code, stack and causes of what it threw. Or
   *   when its answer cannot be sent: `cause` says why
   * @throws CallCircleError when the callee would wait for itself, as far as `from` told who calls
   * @throws NoSuchNameError, NoSuchProcessError, NodeDownError at once when the addressee is known to be gone
   * @throws LimitExceededError when the callee's mailbox, the outbound queue or the table of calls (`pendingCalls`) is full
   * @throws TimeoutError after `limits.callMs`, unless `timeoutMs` says otherwise
   */
  call<Message, Answer, T = Awaited<Answer>>(
    to: Process<Message, Answer>,
    message: Message,
    options?: CallOptions,
  ): Promise<T>;
  call<T = unknown>(to: Address | ObjectAddress, message: unknown, options?: CallOptions): Promise<T>;

  /**
   * Calls many at once, and waits for all of them. Like `GenServer.multi_call`.
   *
   * @returns what each one answered, and why each of the others did not
   */
  multicall<T = unknown>(
    to: GroupAddress | readonly Address[],
    message: unknown,
    options?: CallOptions,
  ): Promise<MulticallResult<T>>;

  /**
   * Resolves when every node that is up has applied what this one has written so far.
   *
   * @throws TimeoutError after `limits.registerMs`; its `lagging` lists the nodes that have not
   */
  settled(options?: WaitingOptions): Promise<void>;

  /**
   * Resolves when the bus has taken everything sent so far: the way to wait when the outbound queue is full. It does not wait
   * for messages to a node that has read nothing for `suspectAfterMs`.
   *
   * @throws TimeoutError after `limits.callMs`, unless `timeoutMs` says otherwise
   */
  flushed(options?: WaitingOptions): Promise<void>;

  /** Counts since the start, and sizes now: plain data. */
  stats(): NodeStats;

  /**
   * Leaves in good order: refuses joins and registrations of its processes, also those asked for by other nodes; tells the
   * processes (`draining`); hands its part in granting names to the others; waits until they have taken note, the mailboxes are
   * empty, and no handler and no `onNotice` runs; and stops. All else goes on until then: messages and calls, `spawn`, `scope`,
   * registering processes of other nodes.
   *
   * Names do not move by themselves: give them away when `onNotice` is told `draining`, by `names.transfer` in the promise that
   * it returns; else they are free when the node has stopped. A handler that awaits `drain()` waits for itself, until the deadline.
   */
  drain(options?: DrainOptions): Promise<void>;

  /**
   * Ends the processes (`shutdown`), of which the others hear in one hop, hands over what this node decides for others (for 1 s
   * at most), says goodbye, and closes the bus connection. Idempotent.
   */
  stop(): Promise<void>;

  /** Resolves when the node has stopped, for whatever reason. Never rejects. */
  readonly closed: Promise<NodeClosed>;
}

/** What the one that runs is given. */
export interface Role<T> {
  /** What `stop` of the one before it gave, if that left in good order. It is this one's own copy. */
  readonly handed: T | undefined;
  /** With `strict`: the fencing token, for what it writes elsewhere. */
  readonly token: bigint | undefined;
  /** Aborted when it has to stop. */
  readonly signal: AbortSignal;
  /** Whether it may go on. With `strict` it asks the clock: after the process stood still, timers can fire before `signal` aborts. */
  readonly isHeld: () => boolean;
}

/** What the one that runs gives. */
export interface Running<T> {
  /** Handles messages to the singleton's name. */
  handle?(message: unknown, context: HandlerContext): unknown;
  /** Called when it leaves in good order, after the signal. What it gives, at most `limits.messageBytes`, is `handed` to the next. */
  readonly stop?: () => T | Promise<T>;
}

export interface SingletonOptions {
  /** Never two at once, by a lease. Default: false, and each side of a network split has one. */
  readonly strict?: boolean | undefined;
}

/** One node's part in something that runs once in the cluster. */
export interface Singleton {
  readonly runsHere: boolean;
  /** Who has the name, as far as this node knows. */
  readonly holder: Pid | undefined;
  /** Takes no part any more. Resolves when what ran here has stopped, and the next one has what it left. */
  leave(): Promise<void>;
}

export interface NodeClosed {
  readonly kind: "stopped" | "duplicateNode" | "busClosed" | "unauthorized";
  readonly error?: RollcallError;
}

export interface ScopeOptions extends WaitingOptions {
  /** Decides the name clashes of this scope. Default: that of the node. */
  readonly resolve?: Resolver | undefined;
}

export interface Scope {
  readonly scope: string;
  readonly names: Names;
  readonly strictNames: StrictNames;
  readonly groups: Groups;
}

export interface DrainOptions {
  /** How long to wait for mailboxes and peers. Default: `limits.drainMs`. */
  readonly deadlineMs?: number | undefined;
}

export interface SendOptions {
  /** The process of this node that says it: the receiver's `context.from`. */
  readonly from?: PidLike | undefined;
}

export interface CallOptions extends WaitingOptions, SendOptions {}

export interface MulticallResult<T> {
  readonly replies: readonly { readonly pid: Pid; readonly value: T }[];
  readonly failures: readonly { readonly to: Address; readonly error: unknown }[];
}

/** A watch on a process or node. The node's own stop leaves it pending. */
export interface Monitor {
  /** Never rejects. */
  readonly down: Promise<Down>;
  /** Ends the watch. False if it has fired, or was cancelled. */
  cancel(): boolean;
}

export interface RegisterOptions extends WaitingOptions {
  /** Any value, over `limits.metadataBytes` not. Default: undefined. */
  readonly meta?: unknown;
}

export interface ResolvedRegisterOptions extends RegisterOptions {
  /** Decides clashes of this registration, instead of the scope's. For processes of this node only. */
  readonly resolve?: Resolver | undefined;
}

export interface NameRegisterOptions extends ResolvedRegisterOptions {
  /** Waits until the name is free, in place of a `NameTakenError`. Nobody stands in line: of several who wait any may get it. */
  readonly wait?: boolean | undefined;
}

/**
 * One name, one process, over the whole scope: `:global`, as far as it stays available in a partition. Each node holds all of it.
 * Waits time out after `limits.registerMs`, unless `timeoutMs` says otherwise. Where metadata are read they can be given a type,
 * which is taken at its word.
 *
 * Whatever goes by a name that is held already (`update`, `transfer`, `unregister`, `whereis`, an address `{ name }`) goes by what
 * this node knows, and news takes a moment. Right after another node has registered a name it may be unknown here. It is known
 * after that node's `settled()`, after `waitFor` here, and to whoever is told by a message of the process's own node: messages
 * do not overtake what their node wrote.
 */
export interface Names {
  /**
   * Registers a name for a live process, anywhere. For the pid that holds it already it sets the metadata.
   *
   * @throws NameTakenError when a live process holds it, unless `wait` is set
   * @throws NoSuchProcessError when the process is dead, NodeDownError when its node is, or is leaving
   * @throws LimitExceededError over `limits.metadataBytes`, `limits.namesPerNode` or `limits.tableBytes`, or when too many are queued
   * @throws NotLocalError when `resolve` is given for a process of another node
   */
  register(name: string, pid: PidLike, options?: NameRegisterOptions): Promise<Registration>;
  /** Takes the name over from whoever holds it, who lives on and is told (`nameTakenOver`). Like `global:re_register_name`. */
  reregister(name: string, pid: PidLike, options?: ResolvedRegisterOptions): Promise<Registration>;
  /**
   * Computes new metadata from the present, and sets it if nobody has set it meanwhile; else computes again.
   *
   * @param change pure, for it may run several times; a throw rejects, and changes nothing
   * @throws NoSuchNameError when nobody holds it, as far as this node knows
   * @throws NodeDownError when the holder's node is lost meanwhile
   */
  update(name: string, change: (meta: unknown) => unknown, options?: WaitingOptions): Promise<Registration>;
  /**
   * Gives the name to another process, without a moment in which nobody holds it. The metadata goes with it.
   *
   * @throws NoSuchNameError when nobody holds it, as far as this node knows
   * @throws NoSuchProcessError when the new holder is dead, NodeDownError when its node is, or is leaving
   */
  transfer(name: string, to: PidLike, options?: WaitingOptions): Promise<Registration>;
  /**
   * Frees the name; any node may. With `pid`: only if it is still that one's. False: there was nothing to free, as far as this
   * node knows.
   */
  unregister(name: string, options?: UnregisterOptions): Promise<boolean>;
  /** The holder, as this node knows it. */
  whereis<Meta = unknown>(name: string): Registration<Meta> | undefined;
  /** The holder, as soon as there is one. */
  waitFor<Meta = unknown>(name: string, options?: WaitingOptions): Promise<Registration<Meta>>;
  /** All registrations, as they were when it was called. */
  list<Meta = unknown>(): IterableIterator<Registration<Meta>>;
  count(options?: { readonly node?: NodeId | undefined }): number;
  namesOf(pid: PidLike): readonly string[];
  /** The registrations first, as a `state` event, then each change. A reader that falls behind gets a `resync`. */
  watch<Meta = unknown>(name?: string, options?: WatchOptions): WatchIterator<NameEvent<Meta>>;
}

export interface UnregisterOptions extends WaitingOptions {
  readonly pid?: PidLike | undefined;
}

/** How `pick` chooses a member. `hash`: the same key gives the same member for as long as that one is there. */
export type PickStrategy = "nearest" | "random" | "roundRobin" | { readonly hash: string };

/** One group, many processes, over the whole scope: `pg`. Each node holds all of it, and writes its own processes only. */
export interface Groups {
  /**
   * Adds processes of this node, at once. One that is in the group already joins once more, and must leave as often.
   *
   * @throws NotLocalError, NoSuchProcessError; then none has joined
   */
  join(group: string, pid: PidLike | readonly PidLike[], options?: { readonly meta?: unknown }): void;
  /** False when none of them was in the group. */
  leave(group: string, pid: PidLike | readonly PidLike[]): boolean;
  /** Sets the metadata of a member of this node to what `change` makes of the present one. */
  update(group: string, pid: PidLike, change: (meta: unknown) => unknown): void;
  members<Meta = unknown>(group: string): readonly Member<Meta>[];
  /** As `members`, without a copy: all callers get the same frozen list of frozen members, until the group changes. */
  sharedMembers<Meta = unknown>(group: string): readonly Member<Meta>[];
  localMembers<Meta = unknown>(group: string): readonly Member<Meta>[];
  /** The groups that have members. */
  list(): readonly string[];
  groupsOf(pid: PidLike): readonly string[];
  count(group: string, options?: { readonly node?: NodeId | undefined }): number;
  /** One member, or undefined when there is none. `nearest` (the default): one of this node if there is one, else any. */
  pick<Meta = unknown>(group: string, strategy?: PickStrategy): Member<Meta> | undefined;
  /**
   * Sends a message to every member: at most once, in order between one sender and one receiver.
   *
   * @returns how many members it was sent to, as this node knows them
   * @throws LimitExceededError as `send` does; then nobody gets it
   */
  publish(group: string, message: unknown, options?: PublishOptions): number;
  /** The members first, as a `state` event, then each change. A reader that falls behind gets a `resync`. */
  watch<Meta = unknown>(group?: string, options?: WatchOptions): WatchIterator<GroupEvent<Meta>>;
}

export interface PublishOptions extends SendOptions {
  /** A member that does not get it. */
  readonly except?: PidLike | undefined;
  /** Only the members on this node, or on that one. */
  readonly only?: "local" | NodeId | undefined;
}

/** What the `start` of a singleton returns: nothing, if it takes no messages and hands nothing on. */
export type Started<T> = StartResult<T> | Promise<StartResult<T>>;

/** A function stands for `{ stop }`, and is also called when the name is lost or the node stops. */
type StartResult<T> = Running<T> | (() => T | Promise<T>) | undefined;
