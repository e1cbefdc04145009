import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import type { Presence, PubSub } from "../../../src/features/pubsub/types.ts";
import type { Scope } from "../../../src/node/types.ts";
import type { Process } from "../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { Hearsay } from "./hearsay.ts";
import type { Views } from "./views.ts";

/** What runs on one node. */
export interface Program {
  readonly member: NodeInstance;
  readonly node: ClusterNode;
  readonly topics: PubSub;
  readonly presence: Presence;
  /** One that ends is replaced, in its place. */
  readonly processes: Process[];
  /** Others, which come and go as they like. */
  readonly enlisted: Process[];
  readonly views: Views;
  readonly hearsay: Hearsay;
  /** A scope that two nodes of three open. Undefined until it is open. */
  aside: Scope | undefined;
}

/** Whether the handlers here throw at this message. */
export function failsAt(number: number): boolean {
  return number % 11 === 5;
}
