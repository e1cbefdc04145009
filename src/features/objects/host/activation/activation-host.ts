import type { Process } from "../../../../runtime/types.ts";
import type { Cluster } from "../../cluster.ts";
import type { CycleProbe } from "../../deadlock-detector.ts";
import type { Key, ObjectId } from "../../store.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import type { Caller } from "../../turn.ts";
import type { AnyDefinition, AnyObjectType, ObjectCallOptions, Remote, StopReason } from "../../types.ts";
import type { TypeObserver } from "../type-telemetry.ts";

/** The services that an activation needs from its host. */
export interface ActivationHost<Activation> {
  readonly cluster: Cluster;
  readonly definition: AnyDefinition;
  readonly store: StoreClient | undefined;
  readonly observer: TypeObserver;
  /** Number of activations that are running a call or hook. The activations update it. */
  runningTurns: number;
  /** True while a last host leaves, and the handlers and singletons of draining nodes have finished. */
  readonly staysForBacklog?: boolean;
  /** Starts the search for stored alarms, which also delete remnants. */
  searchAlarms(): void;
  /** Spawns the process that represents an activation and exits with it. */
  spawn(): Process;
  /** Returns a handle through which a local object calls another object. */
  object<D extends AnyObjectType>(
    type: D,
    key: Key,
    options: ObjectCallOptions | undefined,
    caller: Caller,
  ): Remote<D>;
  readonly probe: CycleProbe;
  /** True if this node owns the object's shard right now. */
  owns(activation: Activation): boolean;
  /** True if the node is giving up the shard. */
  isClosing(shard: number): boolean;
  /** @throws ObjectMovedError if the callee cannot answer before the caller has stopped */
  checkReachable(caller: ObjectId, callee: Pick<ObjectId, "key" | "type">): void;
  /** Called when another host has claimed the object. `lostMs` is how long the longest turn since its last save took. */
  onTaken?(id: ObjectId, lostMs: number): void;
  /** Stops the activation. The host reroutes the calls that are still queued. */
  deactivate(activation: Activation, why: StopReason): void;
}
