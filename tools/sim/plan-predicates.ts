import { LOSSLESS_FAULTS } from "./generate.ts";
import type { Plan } from "./plan.ts";
import { MAX_BRIEF_LOSS_MS } from "./scenarios.ts";

/** Whether nothing in the plan parts nodes, stops them or loses what they say: then names never clash. */
export function isLosslessPlan(plan: Plan): boolean {
  // The rules for calm plans also expect quick answers.
  if (plan.network !== undefined) return false;
  const hasNewcomers = plan.faults.some(({ kind }) => kind === "restart");
  return plan.faults.every((fault, index) => {
    // No copy passes the gate.
    if (fault.kind === "repeat") return true;
    // What a bus carries parts nobody.
    if (fault.kind === "narrow") return true;
    if (!LOSSLESS_FAULTS.some((kind) => kind === fault.kind)) return false;
    // A newcomer that hears nobody for `discoveryMs` begins alone, as one on the other side of a cut does.
    if (fault.kind === "clog") return fault.byMs <= (hasNewcomers ? 90 : 500);
    // A newcomer is calm; one that takes the place of a node that may still run is not.
    return fault.kind !== "restart" || isFree(fault.node, index, plan);
  });
}

/**
 * Whether nobody ever decides without the others: the plan is calm, or single links lose what is sent for a moment, while nobody
 * comes or goes. Then names never clash either.
 */
export function isPartitionFreePlan(plan: Plan): boolean {
  if (isLosslessPlan(plan)) return true;
  // Nodes that start together on distant servers may find only their neighbours at first.
  if (plan.network !== undefined)
    return (
      plan.nodes === 1 &&
      plan.faults.every((fault, index) => fault.kind === "restart" && isFree(fault.node, index, plan))
    );
  const others = plan.faults.filter(({ kind }) => kind !== "deaf");
  if (others.some(({ kind }) => kind === "restart" || kind === "depart")) return false;
  const lostMs = plan.faults.reduce((sum, fault) => sum + (fault.kind === "deaf" ? fault.forMs : 0), 0);
  return lostMs <= MAX_BRIEF_LOSS_MS && isLosslessPlan({ ...plan, faults: others });
}

/** As long as who leaves in good order may take, and a little. */
const LEAVING_MS = 1_100;

/** Whether nobody has the place any more when the fault of this index comes. */
function isFree(place: number, index: number, { faults, nodes }: Plan): boolean {
  for (let earlier = index - 1; earlier >= 0; earlier -= 1) {
    const fault = faults[earlier];
    if ((fault?.kind !== "restart" && fault?.kind !== "depart") || fault.node !== place) continue;
    return fault.kind === "depart" && fault.atMs + LEAVING_MS <= (faults[index]?.atMs ?? 0);
  }
  return place >= nodes;
}
