import type { States } from "../features/objects/states/types.ts";
import type { Key } from "../features/objects/store.ts";
import type {
  AnyObjectType,
  Args,
  HostOptions,
  ObjectCallOptions,
  ObjectHost,
  ObjectWatch,
  ObjectWatchOptions,
  Read,
  Remote,
  Result,
} from "../features/objects/types.ts";
import type { Role, Singleton, SingletonOptions, Started } from "../features/singleton/types.ts";
import type { CoreNode } from "../node/types.ts";
import type { NodeStats } from "./stats.ts";

/**
 * One running member of a cluster.
 *
 * After `stop()`, every method throws or rejects with `BusClosedError`; only `stop()` itself can be called again. A malformed
 * argument or an unknown option throws `InvalidArgumentError` before anything happens.
 */
export interface ClusterNode extends CoreNode {
  /**
   * Makes this node a candidate for a singleton: a job that runs on one node of the cluster. Every node calls this; one of them
   * gets the name and runs `start`. If that node leaves or crashes, or its `start` throws, another node takes over. Address the
   * singleton as `{ name }` or `{ strictName }`.
   *
   * @throws InvalidArgumentError, also if another node uses a different `strict` option for this singleton
   */
  singleton<T>(name: string, start: (role: Role<T>) => Started<T>, options?: SingletonOptions): Singleton;

  /**
   * Makes this node a host for the objects of a type. The objects are spread over all hosts, and each object runs on one host.
   *
   * @throws InvalidArgumentError also if another node hosts the type with different settings
   * @throws BusClosedError if the node is draining
   */
  host(type: AnyObjectType, options?: HostOptions): ObjectHost;

  /**
   * Returns a proxy for an object, wherever it runs. This has no effect by itself: the first call starts the object. Calls from
   * one node to one object start in order. If the object throws, the call fails with a `CallFailedError` whose `cause` is the
   * thrown error. An error's `outcome` says whether the state changed.
   */
  object<D extends AnyObjectType>(type: D, key: Key, options?: ObjectCallOptions): Remote<D>;

  /**
   * Yields the value of an object's read, then each new value, also across moves and crashes of its owner. It shows only saved
   * states. It starts the object, and keeps it active until the watch ends.
   *
   * @throws LimitExceededError over `limits.objectWatches`
   */
  watch<D extends AnyObjectType, R extends Read<D>>(
    type: D,
    key: Key,
    read: R,
    options?: ObjectWatchOptions<Args<Remote<D>[R]>>,
  ): ObjectWatch<Result<Remote<D>[R]>>;

  /** Lists, shows, deletes, exports and imports the saved states of an object type, through the nodes that host it. */
  states(type: AnyObjectType | string): States;

  /** Returns this node's counters (since its start) and current sizes, as plain data. */
  stats(): NodeStats;
}
