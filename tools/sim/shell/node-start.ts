import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { SimulationRecord } from "./simulation-record.ts";

/** How long after a fault the peer may still be reconnecting, or reading what was held up. */
const FAULT_RECOVERY_PERIOD_MS = 1_000;

/** A node that has just joined must know another node, if one is running that it could reach. */
export function checkNewNodeDiscoveredPeer(
  record: SimulationRecord,
  member: NodeInstance,
  node: ClusterNode,
): void {
  const { plan, world } = record;
  if (plan.network === undefined) return;
  const reachable = world.present.find(
    (peer) =>
      peer !== member &&
      peer.state === "running" &&
      record.worstFaultSeverity(member.startedAtMs - FAULT_RECOVERY_PERIOD_MS, [member.name, peer.name]) ===
        undefined,
  );
  if (reachable === undefined) return;
  record.recordCoverage("a node starts while a peer is reachable");
  if (node.nodes().every(({ id }) => id === node.id))
    record.fail("a starting node finds a reachable peer", `${node.id} missed ${reachable.name}`);
}
