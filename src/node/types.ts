import type { NameEvent } from "../global/types.ts";
import type { GroupEvent, Member } from "../groups/types.ts";
import type { RollcallError } from "../kernel/errors.ts";
import type { NodeId, Pid } from "../kernel/ids.ts";
import type { Down, NodeEvent, NodeView } from "../monitor/types.ts";
import type { Registration, Resolver } from "../resolve/types.ts";
import type {
  AnyHandler,
  Handler,
  PidLike,
  Process,
  SpawnOptions,
  WaitingOptions,
  WatchIterator,
  WatchOptions,
} from "../runtime/types.ts";
import type { StrictNames } from "./strict/types.ts";

/** Addresses the holder of a name. */
export interface NameAddress {
  readonly name: string;
  /** A scope that this node has opened. Default: `default`. */
  readonly scope?: string | undefined;
}

/** Addresses the holder of a strict name. */
export interface StrictNameAddress {
  readonly strictName: string;
  /** A scope that this node has opened. Default: `default`. */
  readonly scope?: string | undefined;
}

/**
 * Addresses an object by its type name and key. Messages to it have the form `{ call, args }`, where `call` names a call or read.
 * This is the equivalent of `node.object` for programs that do not have the type definition.
 */
export interface ObjectAddress {
  readonly object: string;
  readonly key: string | readonly string[];
}

/** A message to an object. */
export interface ObjectMessage {
  /** The name of a call or read that the object's type defines. */
  readonly call: string;
  /** The arguments of the call. Default: none. */
  readonly args?: readonly unknown[] | undefined;
  /** Idempotency id, as in the options of `node.object`: the call is retried until its timeout, and changes the state only once. */
  readonly id?: string | undefined;
}

/**
 * The recipient of a message. A name resolves to its holder at the time of sending, as known to this node.
 *
 * A strict name is looked up, unless this node has recently learned its holder. Just before the handler runs, the recipient's
 * node checks that the process still holds the name. If it does not, a call repeats the lookup, and a send is counted as
 * undelivered.
 */
export type Address = Pid | Process | NameAddress | StrictNameAddress;

/** Addresses every member of a group. */
export interface GroupAddress {
  readonly group: string;
  readonly scope?: string | undefined;
}

/**
 * The target of a monitor. A name resolves to its current holder. An object resolves to its current activation, and is not
 * started.
 */
export type MonitorTarget = Pid | Process | { readonly node: NodeId } | NameAddress | ObjectAddress;

/** The part of `ClusterNode` that the core implements. Objects, topics and singletons are built on it. */
export interface CoreNode extends AsyncDisposable {
  /** The node's id, `name@incarnation`. The incarnation is new at each start. */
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
   * Opens a scope: a sub-cluster with its own tables, replicated only to the nodes that opened it. Opening a scope again returns
   * the same scope, and a `resolve` option then replaces the earlier resolver.
   *
   * @throws TimeoutError after `limits.startMs`, unless `timeoutMs` is set
   * @throws LimitExceededError over `limits.scopes`
   */
  scope(scope: string, options?: ScopeOptions): Promise<Scope>;

  /** Returns the live nodes as seen by this node, including itself. */
  nodes(): readonly NodeView[];

  /** Yields the live nodes as a `state` event, then each change. A reader that falls behind gets a `resync` event. */
  watchNodes(options?: WatchOptions): WatchIterator<NodeEvent>;

  /**
   * Starts a process. A process without a handler can only hold names and group memberships; calls to it fail.
   *
   * If the handler's message parameter is typed, `call` to the process infers the type of the reply. These types are not checked
   * at run time.
   *
   * @throws LimitExceededError over `limits.processes`
   */
  spawn(handler?: AnyHandler, options?: SpawnOptions): Process;
  spawn<Message, Answer>(handler: Handler<Message, Answer>, options?: SpawnOptions): Process<Message, Answer>;

  /**
   * Reports once when the target dies. It reports immediately if the target is already dead, the name has no holder, or the
   * object is not running. Like `erlang:monitor/2`, except that an unreachable process is reported as `nodeDown`, and may still
   * be alive.
   *
   * @throws LimitExceededError over `limits.monitors`
   */
  monitor(target: MonitorTarget): Monitor;

  /**
   * Sends a message without waiting for a reply. Delivery is at most once, and in order between one sender and one receiver. A
   * dead or unknown recipient is counted in the stats, and is not an error.
   *
   * @throws LimitExceededError if the message exceeds `limits.messageBytes`, or the outbound queue is full (`outboundBytes`).
   *   `flushed()` waits until the queue has room
   */
  send(to: Address | ObjectAddress, message: unknown, options?: SendOptions): void;

  /**
   * Sends a message and resolves with a mutable copy of the handler's return value. Like `GenServer.call`.
   *
   * @throws CallFailedError if the handler threw: `cause` has the name, message, code, stack and causes of the thrown error.
   *   Also if the reply cannot be sent: `cause` says why
   * @throws CallCircleError if the callee would wait for itself. Such cycles are detected only through the `from` option
   * @throws NoSuchNameError, NoSuchProcessError, NodeDownError immediately if the recipient is known to be gone
   * @throws LimitExceededError if the callee's mailbox, the outbound queue or the table of calls (`pendingCalls`) is full
   * @throws TimeoutError after `limits.callMs`, unless `timeoutMs` is set
   */
  call<Message, Answer, T = Awaited<Answer>>(
    to: Process<Message, Answer>,
    message: Message,
    options?: CallOptions,
  ): Promise<T>;
  call<T = unknown>(to: Address | ObjectAddress, message: unknown, options?: CallOptions): Promise<T>;

  /**
   * Calls several processes in parallel, and waits for all of them. Like `GenServer.multi_call`.
   *
   * @returns the replies, and an error for each recipient that did not reply
   */
  multicall<T = unknown>(
    to: GroupAddress | readonly Address[],
    message: unknown,
    options?: CallOptions,
  ): Promise<MulticallResult<T>>;

  /**
   * Resolves when every live node has applied all changes that this node has written so far.
   *
   * @throws TimeoutError after `limits.registerMs`; its `lagging` lists the nodes that are behind
   */
  settled(options?: WaitingOptions): Promise<void>;

  /**
   * Resolves when the bus has accepted everything sent so far. Use it to wait when the outbound queue is full. It does not wait
   * for messages to a node that has read nothing for `suspectAfterMs`.
   *
   * @throws TimeoutError after `limits.callMs`, unless `timeoutMs` is set
   */
  flushed(options?: WaitingOptions): Promise<void>;

  /**
   * Shuts the node down gracefully. It refuses joins and registrations of its processes, even if other nodes request them, sends
   * the processes a `draining` notice, and hands its work as an arbiter of names to the other nodes. It stops once they have
   * acknowledged that, the mailboxes are empty, and no handler or `onNotice` is running. Everything else works until then:
   * messages and calls, `spawn`, `scope`, and registering processes of other nodes.
   *
   * Names do not move automatically. To keep a name held, call `names.transfer` in the promise that `onNotice` returns for
   * `draining`. Otherwise the name is released when the node stops. A handler that awaits `drain()` waits for itself until the
   * deadline.
   */
  drain(options?: DrainOptions): Promise<void>;

  /**
   * Stops the node. It ends all processes with reason `shutdown` (other nodes learn of this in one hop), hands over its work as
   * an arbiter (for at most 1 s), sends a goodbye, and closes the bus connection. Idempotent.
   */
  stop(): Promise<void>;

  /** Resolves when the node has stopped, for whatever reason. Never rejects. */
  readonly closed: Promise<NodeClosed>;
}

export interface NodeClosed {
  readonly kind: "stopped" | "duplicateNode" | "busClosed" | "unauthorized";
  readonly error?: RollcallError;
}

export interface ScopeOptions extends WaitingOptions {
  /** Resolves the name clashes of this scope. Default: the node's resolver. */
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
  /** The sending process, which must be on this node. The receiver sees it as `context.from`. */
  readonly from?: PidLike | undefined;
}

export interface CallOptions extends WaitingOptions, SendOptions {}

export interface MulticallResult<T> {
  readonly replies: readonly { readonly pid: Pid; readonly value: T }[];
  readonly failures: readonly { readonly to: Address; readonly error: unknown }[];
}

/** A watch on a process or node. It stays pending if this node itself stops. */
export interface Monitor {
  /** Resolves when the target is down. Never rejects. */
  readonly down: Promise<Down>;
  /** Cancels the monitor. Returns false if it has already fired or been cancelled. */
  cancel(): boolean;
}

export interface RegisterOptions extends WaitingOptions {
  /** Metadata: any value of at most `limits.metadataBytes`. Default: undefined. */
  readonly meta?: unknown;
}

export interface ResolvedRegisterOptions extends RegisterOptions {
  /** Resolves clashes of this registration, instead of the scope's resolver. Only for processes of this node. */
  readonly resolve?: Resolver | undefined;
}

export interface NameRegisterOptions extends ResolvedRegisterOptions {
  /** Waits until the name is free instead of throwing `NameTakenError`. There is no queue: any of the waiters may get the name. */
  readonly wait?: boolean | undefined;
}

/**
 * Maps each name to one process across the scope, like Erlang's `:global`, and stays available in a partition. Each node has a
 * full replica. Methods time out after `limits.registerMs`, unless `timeoutMs` is set. Type parameters for metadata are not
 * checked at run time.
 *
 * Operations on an existing name (`update`, `transfer`, `unregister`, `whereis`, the address `{ name }`) use this node's replica,
 * which can lag: a name that another node has just registered may be unknown here. It is known after that node's `settled()`,
 * after `waitFor` on this node, or once a later message from the process's node has arrived. Messages never overtake the writes
 * of their node.
 */
export interface Names {
  /**
   * Registers a name for a live process on any node. If that process already holds the name, this sets the metadata.
   *
   * @throws NameTakenError if another live process holds the name, unless `wait` is set
   * @throws NoSuchProcessError if the process is dead, NodeDownError if its node is down or leaving
   * @throws LimitExceededError over `limits.metadataBytes`, `limits.namesPerNode` or `limits.tableBytes`, or if too many are
   * queued
   * @throws NotLocalError if `resolve` is set for a process of another node
   */
  register(name: string, pid: PidLike, options?: NameRegisterOptions): Promise<Registration>;
  /** Takes the name from its holder, which stays alive and gets a `nameTakenOver` notice. Like `global:re_register_name`. */
  reregister(name: string, pid: PidLike, options?: ResolvedRegisterOptions): Promise<Registration>;
  /**
   * Computes new metadata from the current metadata and stores it. Retries if the metadata was changed in the meantime.
   *
   * @param change must be pure, because it may run several times. If it throws, the call rejects and nothing changes
   * @throws NoSuchNameError if this node knows no holder of the name
   * @throws NodeDownError if the holder's node goes down in the meantime
   */
  update(name: string, change: (meta: unknown) => unknown, options?: WaitingOptions): Promise<Registration>;
  /**
   * Moves the name and its metadata to another process atomically: the name is never without a holder.
   *
   * @throws NoSuchNameError if this node knows no holder of the name
   * @throws NoSuchProcessError if the new holder is dead, NodeDownError if its node is down or leaving
   */
  transfer(name: string, to: PidLike, options?: WaitingOptions): Promise<Registration>;
  /**
   * Releases the name. Any node may do this. With `pid`, it is released only if that process still holds it. Resolves with false
   * if this node knows no matching registration.
   */
  unregister(name: string, options?: UnregisterOptions): Promise<boolean>;
  /** Returns the name's registration as known to this node, or undefined. */
  whereis<Meta = unknown>(name: string): Registration<Meta> | undefined;
  /** Resolves with the name's registration as soon as the name has a holder. */
  waitFor<Meta = unknown>(name: string, options?: WaitingOptions): Promise<Registration<Meta>>;
  /** Returns a snapshot of all registrations. */
  list<Meta = unknown>(): IterableIterator<Registration<Meta>>;
  count(options?: { readonly node?: NodeId | undefined }): number;
  namesOf(pid: PidLike): readonly string[];
  /** Yields the registrations as a `state` event, then each change. A reader that falls behind gets a `resync` event. */
  watch<Meta = unknown>(name?: string, options?: WatchOptions): WatchIterator<NameEvent<Meta>>;
}

export interface UnregisterOptions extends WaitingOptions {
  readonly pid?: PidLike | undefined;
}

/** How `pick` chooses a member. With `hash`, the same key selects the same member as long as that member is in the group. */
export type PickStrategy = "nearest" | "random" | "roundRobin" | { readonly hash: string };

/** Groups of processes across the scope, like Erlang's `pg`. Each node has a full replica, and writes only its own members. */
export interface Groups {
  /**
   * Adds processes of this node to a group, synchronously. A process can join several times, and must then leave as many times.
   *
   * @throws NotLocalError, NoSuchProcessError; in that case none of the processes has joined
   */
  join(group: string, pid: PidLike | readonly PidLike[], options?: { readonly meta?: unknown }): void;
  /** Removes processes of this node from a group. Returns false if none of them was a member. */
  leave(group: string, pid: PidLike | readonly PidLike[]): boolean;
  /** Replaces the metadata of a member on this node with the result of `change`, which receives the current metadata. */
  update(group: string, pid: PidLike, change: (meta: unknown) => unknown): void;
  members<Meta = unknown>(group: string): readonly Member<Meta>[];
  /** Like `members`, but without a copy: all callers get the same frozen list of frozen members, until the group changes. */
  sharedMembers<Meta = unknown>(group: string): readonly Member<Meta>[];
  localMembers<Meta = unknown>(group: string): readonly Member<Meta>[];
  /** Returns the groups that have members. */
  list(): readonly string[];
  groupsOf(pid: PidLike): readonly string[];
  count(group: string, options?: { readonly node?: NodeId | undefined }): number;
  /** Returns one member, or undefined if the group is empty. The default strategy, `nearest`, prefers a member on this node. */
  pick<Meta = unknown>(group: string, strategy?: PickStrategy): Member<Meta> | undefined;
  /**
   * Sends a message to every member. Delivery is at most once, and in order between one sender and one receiver.
   *
   * @returns the number of recipients, as known to this node
   * @throws LimitExceededError like `send`; in that case no member receives the message
   */
  publish(group: string, message: unknown, options?: PublishOptions): number;
  /** Yields the members as a `state` event, then each change. A reader that falls behind gets a `resync` event. */
  watch<Meta = unknown>(group?: string, options?: WatchOptions): WatchIterator<GroupEvent<Meta>>;
}

export interface PublishOptions extends SendOptions {
  /** A member that does not receive the message. */
  readonly except?: PidLike | undefined;
  /** Delivers only to the members on this node (`"local"`) or on the given node. */
  readonly only?: "local" | NodeId | undefined;
}
