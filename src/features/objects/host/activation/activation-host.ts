import type { Cluster } from "../../cluster.ts";
import type { CycleProbe } from "../../deadlock-detector.ts";
import type { CallLink } from "../../messages.ts";
import type { Key, ObjectId } from "../../store.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import type { Caller } from "../../turn.ts";
import type { AnyDefinition, AnyObjectType, ObjectCallOptions, Remote, StopReason } from "../../types.ts";
import type { Ownership } from "../shards/ownership.ts";
import type { TypeObserver } from "../type-telemetry.ts";

/** The services that an activation needs from its host. */
export interface ActivationHost<Activation> {
  readonly cluster: Cluster;
  readonly definition: AnyDefinition;
  readonly store: StoreClient | undefined;
  readonly observer: TypeObserver;
  readonly ownership: Ownership;
  /** The host's `ShardCloser`. */
  readonly closer: {
    isClosing(shard: number): boolean;
    isWithdrawn(shard: number): boolean;
    accepts(shard: number, chain: readonly CallLink[]): boolean;
  };
  /** Number of activations that are running a call or hook. The activations update it. */
  runningTurns: number;
  /** Set once the host has begun to leave. */
  readonly departure: { readonly staysForBacklog: boolean } | undefined;
  /** Returns a handle through which a local object calls another object. */
  object<D extends AnyObjectType>(
    type: D,
    key: Key,
    options: ObjectCallOptions | undefined,
    caller: Caller,
  ): Remote<D>;
  readonly probe: CycleProbe;
  /** @throws ObjectMovedError if the callee cannot answer before the caller has stopped */
  checkReachable(caller: ObjectId, callee: Pick<ObjectId, "key" | "type">): void;
  /** Called when another host has claimed the object. `lostMs` is how long the longest turn since its last save took. */
  onTaken?(id: ObjectId, lostMs: number): void;
  /** Stops the activation. The host reroutes the calls that are still queued. */
  deactivate(activation: Activation, why: StopReason): void;
}
