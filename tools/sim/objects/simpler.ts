import {
  lastActionEndMs,
  type ShrinkStep,
  type ShrinkSteps,
  withEarlierQuiescence,
  withShorterDurations,
} from "../shrink.ts";
import { nodesOf, type ObjectFault, type ObjectOperation, type ObjectPlan } from "./plan.ts";

const CHANGES: readonly ShrinkStep<ObjectPlan>[] = [
  (plan) => (plan.nodes > 1 ? withNodes(plan, plan.nodes - 1) : undefined),
  (plan) => (plan.delayMs[1] > 1 ? { ...plan, delayMs: [1, 1] } : undefined),
  (plan) => (plan.idleMs < 60_000 ? { ...plan, idleMs: 60_000 } : undefined),
  (plan) => (plan.variant === "strict" ? { ...plan, variant: "available" } : undefined),
  (plan) => (plan.singleton === undefined ? undefined : { ...plan, singleton: undefined }),
  (plan) => withEarlierQuiescence(plan, lastActionEndMs(plan)),
];

/** Nodes are taken from the end: the places of the others stay what they are. */
function withNodes(plan: ObjectPlan, nodes: number): ObjectPlan {
  return {
    ...plan,
    nodes,
    operations: plan.operations.filter((operation) => nodesOf(operation).every((node) => node < nodes)),
    faults: plan.faults.filter((fault) => nodesOf(fault).every((node) => node < nodes)),
  };
}

function simplerOperation(operation: ObjectOperation): ObjectOperation[] {
  const simpler: ObjectOperation[] = [];
  if (operation.kind === "add") {
    if (operation.workMs > 0) simpler.push({ ...operation, workMs: 0 });
    if (operation.last !== "return") simpler.push({ ...operation, last: "return" });
    if (operation.again !== undefined) simpler.push({ ...operation, again: undefined });
    else if (operation.named) simpler.push({ ...operation, named: false });
  }
  if (operation.kind === "ask" && operation.others.length > 1)
    simpler.push({ ...operation, others: operation.others.slice(1) });
  return simpler;
}

function simplerFault(fault: ObjectFault): ObjectFault[] {
  const simpler = [...withShorterDurations(fault)];
  if (fault.kind === "deploy") simpler.push({ ...fault, kind: "drain" });
  if (fault.kind === "clock" && fault.stepMs !== 0) simpler.push({ ...fault, stepMs: 0 });
  return simpler;
}

/** What may be tried on a plan of objects. */
export const SIMPLER_OBJECTS: ShrinkSteps<ObjectPlan> = {
  changes: CHANGES,
  withLowerNodeIndexes: () => [],
  faults: simplerFault,
  operations: simplerOperation,
};
