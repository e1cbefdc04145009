import type { ByteLimit } from "../../../kernel/value-walk.ts";
import type { Process } from "../../../runtime/types.ts";
import type { Probe } from "../../circles.ts";
import type { Cluster } from "../../cluster.ts";
import type { Key, ObjectId } from "../../store.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import type { Caller } from "../../turn.ts";
import type { AnyDefinition, AnyObjectType, ObjectCallOptions, Remote, StopReason } from "../../types.ts";

/** What an activation needs of the node that runs it. */
export interface ActivationHost<Activation> {
  readonly cluster: Cluster;
  readonly definition: AnyDefinition;
  readonly store: StoreClient | undefined;
  /** How large an answer to a call may be. */
  readonly answer: ByteLimit;
  /** How many of its activations are running a call or hook. They keep the count. */
  runningTurns: number;
  /** A process that ends with the activation. */
  spawn(): Process;
  /** Another object, for one that runs here. */
  object<D extends AnyObjectType>(
    type: D,
    key: Key,
    options: ObjectCallOptions | undefined,
    caller: Caller,
  ): Remote<D>;
  readonly probe: Probe;
  /** Whether this node owns the object's shard, right now. */
  owns(activation: Activation): boolean;
  /** @throws ObjectMovedError if the callee cannot answer before the caller has stopped */
  checkReachable(caller: ObjectId, callee: Pick<ObjectId, "key" | "type">): void;
  /** It has to stop: its host stops it, and sees to the calls that have not begun. */
  leave(activation: Activation, why: StopReason): void;
}
