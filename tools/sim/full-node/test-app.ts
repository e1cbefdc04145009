import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import type { Presence, PubSub } from "../../../src/features/pubsub/types.ts";
import type { Scope } from "../../../src/node/types.ts";
import type { Process } from "../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { FilteredWatchChecker } from "./watches/filtered-watches.ts";
import type { WatchEventReplayer } from "./watches/watch-event-replayer.ts";

/** The simulated application that runs on one node. */
export interface TestApp {
  readonly simulatedNode: NodeInstance;
  readonly node: ClusterNode;
  readonly pubSub: PubSub;
  readonly presence: Presence;
  /** The processes that the plan refers to by index. A process that exits is replaced at the same index. */
  readonly processes: Process[];
  /** Additional processes, which are not replaced when they exit. */
  readonly processesNotReplacedOnExit: Process[];
  readonly stateFromWatchEvents: WatchEventReplayer;
  readonly filteredWatchChecker: FilteredWatchChecker;
  /** A second scope that two out of three nodes open. Undefined until it is open. */
  secondNamespace: Scope | undefined;
}

/** True if the simulated handlers throw on the message with this number. */
export function shouldHandlerThrowOnMessage(number: number): boolean {
  return number % 11 === 5;
}
