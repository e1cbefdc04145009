import type { ByteBudget } from "../kernel/byte-budget.ts";
import type { Clock } from "../kernel/clock.ts";
import type { NodeId, Pid } from "../kernel/ids.ts";
import type { Random } from "../kernel/random.ts";
import type { ByteLimit } from "../kernel/value-walk.ts";
import type { Resolver } from "../resolve/types.ts";
import type { Callbacks } from "../runtime/callbacks.ts";
import type { DrainDeadline } from "../runtime/drain-deadline.ts";
import type { Logger } from "../runtime/logger.ts";
import type { RunQueue } from "../runtime/run-queue.ts";
import type { Handler, Process, SpawnOptions, WaitingOptions } from "../runtime/types.ts";
import type { ObjectCounts } from "./counts.ts";
import type { ObjectMemory } from "./memory.ts";
import type { StoreLimits } from "./stores/client/queue.ts";

/** A node that runs objects of a type, as it tells the others. */
export interface HostView {
  readonly pid: Pid;
  readonly node: NodeId;
  /** That of the node. */
  readonly name: string;
  readonly meta: unknown;
}

/** The names that say who owns which shard. */
export interface ShardNames {
  register(name: string, pid: Process, options: WaitingOptions & { readonly wait: true }): Promise<unknown>;
  unregister(name: string, options: { readonly pid: Process }): Promise<boolean>;
}

/** The same for strict objects. */
export interface ShardLeases {
  register(
    name: string,
    pid: Process,
    options: WaitingOptions & { readonly wait: true; readonly onLost: "notify" },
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

/** What objects need of their node. */
export interface Cluster {
  readonly id: NodeId;
  readonly name: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Pick<Logger, "warn">;
  readonly counts: ObjectCounts;
  readonly memory: ObjectMemory;
  readonly message: ByteLimit;
  readonly callMs: number;
  readonly mailbox: number;
  readonly storeLimits: StoreLimits;
  readonly answerBytes: number;
  readonly mailboxBytes: number;
  /** The memory of calls that this node has made. */
  readonly pending: ByteBudget;
  readonly callbacks: Callbacks;
  readonly runQueue: RunQueue;
  /** Counts a call that was refused because it would have been answered too late. */
  onShed(type: string): void;
  readonly drainDeadline: DrainDeadline;
  spawn(handler: Handler, options: SpawnOptions): Process;
  scope(
    scope: string,
    options: { readonly resolve: Resolver },
  ): Promise<{ readonly names: ShardNames; readonly strictNames: ShardLeases }>;
  join(group: string, process: Process, meta: unknown): void;
  update(group: string, process: Process, meta: unknown): void;
  leave(group: string, process: Process): void;
  hosts(group: string): readonly HostView[];
  /** Runs after each change of the group's members. Returns what ends it. */
  watch(group: string, changed: () => void): () => void;
  /** Runs when a node comes up or goes down. Returns what ends it. */
  watchNodes(onChange: (change: NodeChange) => void): () => void;
  /** Whether the node drains, and users' handlers, `onNotice` functions or singletons have not finished yet. */
  isFinishingWork(): boolean;
  /** Whether the bus takes what this node says. */
  isConnected(): boolean;
  /** Whether it has lease servers at all. */
  readonly hasLeases: boolean;
  /** Whether a majority of the lease servers answers. */
  canLease(): boolean;
  /** Whether a call to it would be sent: if not, it has not begun for certain. */
  isUp(node: NodeId): boolean;
  /** How often another node was met that had lost this one. */
  rejoins(): number;
  /** How often this node has reconnected to the bus. */
  reconnects(): number;
  call(pid: Pid, message: unknown, options: WaitingOptions): Promise<unknown>;
  /** Resolves when every node has applied what this one has written so far. */
  settled(): Promise<void>;
}
