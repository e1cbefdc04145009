import type {
  Clash,
  Down,
  ExitReason,
  GroupEvent,
  NameEvent,
  NodeClosed,
  NodeEvent,
  NodeId,
  NodeOptions,
  Notice,
  Pid,
} from "../../../src/index.ts";
import type { LeasesSetup } from "./leases.ts";
import type { ResolverName } from "./resolvers.ts";

/** A node's start options as plain data, so that they can be sent to a worker process. */
export interface StartOptions {
  /** The URLs of the NATS servers. */
  readonly servers: string | readonly string[];
  readonly cluster: string;
  readonly name: string;
  readonly secret?: string;
  readonly resolve?: ResolverName;
  readonly failureDetection?: NodeOptions["failureDetection"];
  readonly limits?: NodeOptions["limits"];
  readonly leases?: LeasesSetup;
}

/** An event that a worker reports to the test as soon as it happens. */
export type WorkerEvent =
  | { readonly kind: "down"; readonly monitor: number; readonly down: Down }
  | { readonly kind: "name"; readonly watch: number; readonly event: NameEvent }
  | { readonly kind: "group"; readonly watch: number; readonly event: GroupEvent }
  | { readonly kind: "node"; readonly watch: number; readonly event: NodeEvent }
  | { readonly kind: "notice"; readonly pid: Pid; readonly notice: Notice }
  | { readonly kind: "exited"; readonly pid: Pid; readonly reason: ExitReason }
  /** The worker is about to block its event loop. */
  | { readonly kind: "blocking" }
  /** A lease's abort signal fired. */
  | {
      readonly kind: "leaseEnded";
      readonly name: string;
      readonly token: bigint;
      readonly isHeld: boolean;
      readonly why: string;
    }
  /** A name conflict resolver was called in this worker. */
  | { readonly kind: "resolving"; readonly resolver: ResolverName; readonly clash: Clash }
  | { readonly kind: "closed"; readonly closed: NodeClosed["kind"] }
  | { readonly kind: "log"; readonly level: "warn" | "error"; readonly text: string };

/** `atMs` is wall clock time, so it can be compared between workers on one machine. */
export type TimedWorkerEvent = WorkerEvent & { readonly atMs: number };

/** A command for a worker. Without a scope, it applies to the node or the default scope. */
export interface Command {
  readonly id: number;
  readonly scope: string | undefined;
  readonly method: string;
  readonly args: readonly unknown[];
}

/** An error as plain data, including the fields that IPC serialization would drop. */
export interface SerializedError {
  readonly name: string;
  readonly message: string;
  readonly [field: string]: unknown;
}

export type Report =
  | { readonly kind: "booted" }
  | { readonly kind: "answer"; readonly id: number; readonly value: unknown }
  | { readonly kind: "refusal"; readonly id: number; readonly error: SerializedError }
  | { readonly kind: "event"; readonly event: TimedWorkerEvent };

/** A message that a `record` process has received. */
export interface Received {
  readonly message: unknown;
  readonly from: Pid | undefined;
}

/** The methods of `T` as remote calls: each returns a promise. */
export type Remote<T> = {
  readonly [K in keyof T]: T[K] extends (...args: infer A) => infer R
    ? (...args: A) => Promise<Awaited<R>>
    : never;
};

/** The resources that are still open in a worker process, for leak checks. */
export interface OpenResources {
  /** The result of `process.getActiveResourcesInfo()` before the node first started. */
  readonly before: readonly string[];
  readonly after: readonly string[];
  /** Open timers and sockets created since `trackResources`, including unreferenced ones. */
  readonly tracked: readonly string[];
}

export interface Started {
  readonly id: NodeId;
}

export function serializeError(error: unknown): SerializedError {
  if (!(error instanceof Error)) return { name: "thrown", message: String(error), thrown: error };
  const { cause } = error;
  return {
    ...Object.fromEntries(Object.entries(error)),
    name: error.name,
    message: error.message,
    ...(cause === undefined ? {} : { cause: cause instanceof Error ? serializeError(cause) : cause }),
  };
}
