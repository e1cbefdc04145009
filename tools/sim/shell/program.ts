import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import type { Presence, PubSub } from "../../../src/features/pubsub/types.ts";
import type { Scope } from "../../../src/node/types.ts";
import type { Process } from "../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { Hearsay } from "./hearsay.ts";
import type { Views } from "./views.ts";

/** The simulated application that runs on one node. */
export interface Program {
  readonly member: NodeInstance;
  readonly node: ClusterNode;
  readonly topics: PubSub;
  readonly presence: Presence;
  /** The processes that the plan refers to by index. A process that exits is replaced at the same index. */
  readonly processes: Process[];
  /** Additional processes, which are not replaced when they exit. */
  readonly enlisted: Process[];
  readonly views: Views;
  readonly hearsay: Hearsay;
  /** A second scope that two out of three nodes open. Undefined until it is open. */
  aside: Scope | undefined;
}

/** True if the simulated handlers throw on the message with this number. */
export function failsAt(number: number): boolean {
  return number % 11 === 5;
}
