import {
  planEndTimeMs,
  type ShrinkStep,
  type ShrinkSteps,
  shortenPlanToEndTime,
  shorterVersionsOfFault,
} from "../runner/shrink.ts";
import {
  type DurableObjectOperation,
  nodeIndexesUsedBy,
  type ObjectTestPlan,
  type PlannedClusterFault,
} from "./plan.ts";

const WHOLE_PLAN_SHRINK_STEPS: readonly ShrinkStep<ObjectTestPlan>[] = [
  (plan) => (plan.nodes > 1 ? reducePlanToNodeCount(plan, plan.nodes - 1) : undefined),
  (plan) => (plan.delayMs[1] > 1 ? { ...plan, delayMs: [1, 1] } : undefined),
  (plan) => (plan.idleMs < 60_000 ? { ...plan, idleMs: 60_000 } : undefined),
  (plan) => (plan.variant === "strict" ? { ...plan, variant: "available" } : undefined),
  (plan) => (plan.singleton === undefined ? undefined : { ...plan, singleton: undefined }),
  (plan) => shortenPlanToEndTime(plan, planEndTimeMs(plan)),
];

/** Nodes are removed from the end, so that the indexes of the others do not change. */
function reducePlanToNodeCount(plan: ObjectTestPlan, nodes: number): ObjectTestPlan {
  return {
    ...plan,
    nodes,
    operations: plan.operations.filter((operation) =>
      nodeIndexesUsedBy(operation).every((node) => node < nodes),
    ),
    faults: plan.faults.filter((fault) => nodeIndexesUsedBy(fault).every((node) => node < nodes)),
  };
}

function shrinkOperation(operation: DurableObjectOperation): DurableObjectOperation[] {
  const candidates: DurableObjectOperation[] = [];
  if (operation.kind === "add") {
    if (operation.workMs > 0) candidates.push({ ...operation, workMs: 0 });
    if (operation.last !== "return") candidates.push({ ...operation, last: "return" });
    if (operation.again !== undefined) candidates.push({ ...operation, again: undefined });
    else if (operation.named) candidates.push({ ...operation, named: false });
  }
  if (operation.kind === "ask" && operation.others.length > 1)
    candidates.push({ ...operation, others: operation.others.slice(1) });
  return candidates;
}

function shrinkFault(fault: PlannedClusterFault): PlannedClusterFault[] {
  const candidates = [...shorterVersionsOfFault(fault)];
  if (fault.kind === "deploy") candidates.push({ ...fault, kind: "drain" });
  if (fault.kind === "clock" && fault.stepMs !== 0) candidates.push({ ...fault, stepMs: 0 });
  return candidates;
}

/** The steps that the shrinker tries in order to minimize a failing object plan. */
export const OBJECT_PLAN_SHRINK_STEPS: ShrinkSteps<ObjectTestPlan> = {
  wholePlanSimplifications: WHOLE_PLAN_SHRINK_STEPS,
  plansWithLowerNodeIndexes: () => [],
  shrinkFault,
  shrinkOperation,
};
