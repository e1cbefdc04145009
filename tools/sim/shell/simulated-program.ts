import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import type { Presence, PubSub } from "../../../src/features/pubsub/types.ts";
import type { Scope } from "../../../src/node/types.ts";
import type { Process } from "../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { FilteredWatchChecker } from "./filtered-watches.ts";
import type { RegistryViewFromWatchEvents } from "./watched-state-mirror.ts";

/** The simulated application that runs on one node. */
export interface SimulatedProgram {
  readonly member: NodeInstance;
  readonly node: ClusterNode;
  readonly topics: PubSub;
  readonly presence: Presence;
  /** The processes that the plan refers to by index. A process that exits is replaced at the same index. */
  readonly processes: Process[];
  /** Additional processes, which are not replaced when they exit. */
  readonly extraProcesses: Process[];
  readonly views: RegistryViewFromWatchEvents;
  readonly filteredWatches: FilteredWatchChecker;
  /** A second scope that two out of three nodes open. Undefined until it is open. */
  secondScope: Scope | undefined;
}

/** True if the simulated handlers throw on the message with this number. */
export function shouldHandlerThrowOnMessage(number: number): boolean {
  return number % 11 === 5;
}
