import { hashText, rendezvousWeight } from "../../kernel/hash.ts";
import { compareText, type NodeId } from "../../kernel/ids.ts";

/** A node that can be an arbiter. */
export interface Candidate {
  readonly id: NodeId;
  readonly hash: number;
  /** A joining peer may not yet know the names granted without it, so it is never the only arbiter asked. */
  status: "joining" | "active" | "leaving";
}

/**
 * Returns a name's arbiters in the order to ask them, down to the first that is neither joining nor leaving. All nodes sort by
 * the same weight, so claimers with different views of the membership still share an arbiter.
 */
export function chooseArbiters(
  name: string,
  self: Candidate,
  peers: ReadonlyMap<NodeId, Candidate>,
  skipped: ReadonlySet<NodeId>,
): readonly NodeId[] {
  const nameHash = hashText(name);
  // The usual case, in which a name has a single arbiter.
  const heaviest = heaviestNode(nameHash, self, peers);
  if (skipped.size === 0 && heaviest.status === "active") return [heaviest.id];
  const ranked = [self, ...[...peers.values()].filter(({ id }) => !skipped.has(id))]
    .map((peer) => {
      const active = peer.status === "active";
      return { id: peer.id, weight: rendezvousWeight(nameHash, peer.hash), active };
    })
    .sort((left, right) => right.weight - left.weight || compareText(left.id, right.id));
  const last = ranked.findIndex(({ active }) => active);
  return ranked.slice(0, last < 0 ? undefined : last + 1).map(({ id }) => id);
}

function heaviestNode(nameHash: number, self: Candidate, peers: ReadonlyMap<NodeId, Candidate>): Candidate {
  let heaviest = self;
  let maxWeight = rendezvousWeight(nameHash, self.hash);
  for (const peer of peers.values()) {
    const weight = rendezvousWeight(nameHash, peer.hash);
    if (weight < maxWeight || (weight === maxWeight && peer.id > heaviest.id)) continue;
    heaviest = peer;
    maxWeight = weight;
  }
  return heaviest;
}
