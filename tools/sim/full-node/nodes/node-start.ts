import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import type { NodeInstance } from "../../../../src/testing/simulated-cluster.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";

/** How long after a fault the peer may still be reconnecting, or reading what was held up. */
const FAULT_RECOVERY_PERIOD_MS = 1_000;

/** A node that has just joined must know another node, if one is running that it could reach. */
export function checkNewNodeDiscoveredPeer(
  record: SimulationRecorder,
  member: NodeInstance,
  node: ClusterNode,
): void {
  const { plan, cluster } = record;
  if (plan.network === undefined) return;
  const reachable = cluster.present.find(
    (peer) =>
      peer !== member &&
      peer.state === "running" &&
      record.worstFaultSeveritySince(member.startedAtMs - FAULT_RECOVERY_PERIOD_MS, [
        member.name,
        peer.name,
      ]) === undefined,
  );
  if (reachable === undefined) return;
  record.recordCoverage("a node starts while a peer is reachable");
  if (node.nodes().every(({ id }) => id === node.id))
    record.reportViolation("a starting node finds a reachable peer", `${node.id} missed ${reachable.name}`);
}
