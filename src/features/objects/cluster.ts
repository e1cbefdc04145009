import type { GroupEvent } from "../../groups/types.ts";
import type { NodeId, Pid } from "../../kernel/ids.ts";
import type { TracingLogger } from "../../kernel/logging/logger.ts";
import type { ByteBudget, MemoryLimit } from "../../kernel/memory/byte-budget.ts";
import type { Random } from "../../kernel/random.ts";
import type { GaugeReader } from "../../kernel/telemetry/gauges.ts";
import type { TracePosition } from "../../kernel/telemetry/span-context.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import type { ByteLimit } from "../../kernel/values/value-walk.ts";
import type { Resolver } from "../../resolve/types.ts";
import type { Callbacks } from "../../runtime/callbacks/callbacks.ts";
import type { Failures } from "../../runtime/calls/caller-stacks.ts";
import type { PendingCall } from "../../runtime/calls/pending-calls.ts";
import type { LocalProcess } from "../../runtime/processes/process.ts";
import type { RunQueue } from "../../runtime/scheduling/run-queue.ts";
import type { DiscardReason } from "../../runtime/telemetry/counts.ts";
import type { OutgoingCalls } from "../../runtime/telemetry/metrics.ts";
import type { Tracer } from "../../runtime/telemetry/tracer.ts";
import type { Handler, Process, SpawnOptions, WaitingOptions } from "../../runtime/types.ts";
import type { DrainDeadline } from "../../runtime/waiting/drain-deadline.ts";
import type { RoundTrips } from "../../runtime/waiting/round-trips.ts";
import type { ObjectCounts } from "./counts.ts";
import type { ObjectMemory } from "./eviction/object-memory.ts";
import type { ObjectMetrics } from "./metrics.ts";
import type { ObjectId } from "./store.ts";
import type { StoreLimits } from "./stores/client/queue.ts";

/** A host of an object type, as advertised in the type's process group. */
export interface HostView {
  readonly pid: Pid;
  readonly node: NodeId;
  /** The node's name. */
  readonly name: string;
  readonly meta: unknown;
}

/** The registry of names that record which node owns each shard. */
export interface ShardNames {
  register(name: string, pid: Process, options: WaitingOptions & { readonly wait: true }): Promise<unknown>;
  unregister(name: string, options: { readonly pid: Process }): Promise<boolean>;
}

/** The registry of strict names that record shard ownership for strict objects. */
export interface ShardLeases {
  register(
    name: string,
    pid: Process,
    options: WaitingOptions & { readonly wait: true; readonly onLost: "notify"; readonly duringDrain: true },
  ): Promise<ShardLease>;
}

export interface ShardLease {
  readonly token: bigint;
  readonly signal: AbortSignal;
  isHeld(): boolean;
  release(): Promise<void>;
}

export interface NodeChange {
  readonly kind: "up" | "down";
  readonly node: { readonly id: NodeId; readonly name: string };
}

/** The services of a node that the objects layer depends on. */
export interface Cluster {
  readonly id: NodeId;
  readonly name: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Pick<TracingLogger, "warn">;
  readonly counts: ObjectCounts;
  readonly metrics: ObjectMetrics;
  /** Counts this node's calls to objects. */
  readonly outgoing: OutgoingCalls;
  /** Undefined without the option `telemetry`. */
  readonly tracer: Tracer | undefined;
  readonly memory: ObjectMemory;
  readonly messageLimit: ByteLimit;
  readonly callMs: number;
  readonly mailbox: number;
  readonly storeLimits: StoreLimits;
  readonly answerBytes: number;
  readonly mailboxBytes: MemoryLimit;
  readonly inboundBytes: ByteBudget;
  readonly maxWatches: number;
  /** Memory budget for this node's outgoing calls. */
  readonly pending: ByteBudget;
  readonly callbacks: Callbacks;
  readonly failures: Failures;
  readonly runQueue: RunQueue;
  /** Counts a call that was refused because it would have been answered too late. */
  onShed(type: string, trace: TracePosition | undefined): void;
  readonly drainDeadline: DrainDeadline;
  readonly roundTrips: RoundTrips;
  spawn(handler: Handler, options: SpawnOptions): LocalProcess;
  scope(
    scope: string,
    options: { readonly resolve: Resolver },
  ): Promise<{ readonly names: ShardNames; readonly strictNames: ShardLeases }>;
  join(group: string, process: Process, meta: unknown): void;
  update(group: string, process: Process, meta: unknown): void;
  leave(group: string, process: Process): void;
  /** Returns the names of all groups. */
  groups(): readonly string[];
  hosts(group: string): readonly HostView[];
  /** Calls `changed` after each change of the group's members. Returns a function that unsubscribes. */
  watch(group: string, changed: (event: GroupEvent) => void): () => void;
  /** Calls `onChange` when a node comes up or goes down. Returns a function that unsubscribes. */
  watchNodes(onChange: (change: NodeChange) => void): () => void;
  /** True if this node's process holds a name or a strict name, or is in a group. */
  hasEntriesOf(pid: Pid): boolean;
  /** True if the node is draining and user handlers, `onNotice` functions or singletons are still running. */
  isFinishingWork(): boolean;
  /** True while this node has a call to a service open. */
  callsService(): boolean;
  /** True if this node is connected to the bus. */
  isConnected(): boolean;
  /** True if lease servers are configured. */
  readonly hasLeases: boolean;
  /** True if a majority of the lease servers is reachable. */
  canLease(): boolean;
  /** True if a call to the node would be sent. Otherwise the call is certain not to start. */
  isUp(node: NodeId): boolean;
  isSuspect(node: NodeId): boolean;
  hasOtherNodes(): boolean;
  /** How often this node has met another node that had declared it down. */
  rejoins(): number;
  /** How often this node has reconnected to the bus. */
  reconnects(): number;
  call(pid: Pid, message: unknown, options: WaitingOptions, isLongPoll?: boolean): Promise<unknown>;
  /** Begins a call that carries a one-way message, or asks about one. It works while the node stops. @throws if it cannot be sent */
  callForSend(pid: Pid, message: unknown, timeoutMs: number): PendingCall;
  /** True while this node's unanswered calls take less than half of `limits.pendingCalls` and `limits.pendingBytes`. */
  hasAmpleRoom(): boolean;
  /** Counts and logs a one-way message that was discarded, or whose method or start threw. */
  onSendFailed(
    to: Pick<ObjectId, "key" | "type">,
    why: DiscardReason | "threw",
    error: unknown,
    trace?: TracePosition,
  ): void;
  /** True if this node has sent messages to objects that have no answer yet. */
  hasOpenSends(): boolean;
  /** True while a last host on this node works off a backlog of one-way messages. */
  hasSendBacklog(): boolean;
  /** True if some type that this node hosts has an `onStop`. */
  hasOnStop(): boolean;
  /** Resolves when every node has applied this node's writes so far. */
  settled(): Promise<void>;
  /** Adds gauges to those of the node. */
  exposeGauges(read: GaugeReader): void;
}
