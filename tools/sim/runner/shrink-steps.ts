import {
  NODE_INDEX_FIELDS,
  plansWithLowerNodeIndexes,
  removeUnstartedNodesFromPartitions,
} from "../plans/node-indexes.ts";
import type { PlannedOperation, TestPlan } from "../plans/plan.ts";
import type { PlannedFault } from "../plans/plan-faults.ts";
import {
  planEndTimeMs,
  type ShrinkStep,
  type ShrinkSteps,
  shortenPlanToEndTime,
  shorterVersionsOfFault,
} from "./shrink.ts";

/** Simplifications of a whole plan. Nodes are removed from the end, so the others keep their indexes. */
const WHOLE_PLAN_SIMPLIFICATIONS: readonly ShrinkStep<TestPlan>[] = [
  (plan) => (plan.nodes > 1 ? reducePlanToNodeCount(plan, Math.ceil(plan.nodes / 2)) : undefined),
  (plan) => (plan.nodes > 1 ? reducePlanToNodeCount(plan, plan.nodes - 1) : undefined),
  removeUnstartedNodesFromPartitions,
  (plan) => (plan.processes > 1 ? { ...plan, processes: 1 } : undefined),
  (plan) => (plan.processes > 1 ? { ...plan, processes: plan.processes - 1 } : undefined),
  ({ busServers, ...plan }) => (busServers === undefined ? undefined : plan),
  ({ network, ...plan }) =>
    network?.nodeBytesPerSecond === undefined
      ? undefined
      : { ...plan, network: { servers: network.servers, links: network.links } },
  (plan) => (plan.turnMs[1] > 0 ? { ...plan, turnMs: [0, 0] } : undefined),
  (plan) => (plan.resolverMs[1] > 0 ? { ...plan, resolverMs: [0, 0] } : undefined),
  (plan) => (plan.resolver === "oldest" ? undefined : { ...plan, resolver: "oldest" }),
  (plan) => (plan.delayMs[1] > 1 ? { ...plan, delayMs: [1, 1] } : undefined),
  (plan) => (plan.delayMs[1] > 10 ? { ...plan, delayMs: [plan.delayMs[0], 10] } : undefined),
  (plan) => shortenPlanToEndTime(plan, planEndTimeMs(plan)),
  (plan) => shortenPlanToEndTime(plan, Math.ceil((planEndTimeMs(plan) + plan.restAtMs) / 2)),
];

function reducePlanToNodeCount(plan: TestPlan, nodes: number): TestPlan {
  const usesRemainingNodes = (each: object): boolean =>
    [...NODE_INDEX_FIELDS].every((role) => {
      const nodeIndex: unknown = (each as Readonly<Record<string, unknown>>)[role];
      return typeof nodeIndex !== "number" || nodeIndex < nodes || nodeIndex >= plan.nodes;
    });
  return {
    ...plan,
    nodes,
    operations: plan.operations.filter(usesRemainingNodes),
    faults: plan.faults.filter(usesRemainingNodes).map((fault) => {
      if (fault.kind !== "cut") return fault;
      const sides = fault.sides.map((side) =>
        side.filter((nodeIndex) => nodeIndex < nodes || nodeIndex >= plan.nodes),
      );
      return { ...fault, sides: sides.filter((side) => side.length > 0) };
    }),
  };
}

function shrinkFault(fault: PlannedFault): PlannedFault[] {
  const variants = [...shorterVersionsOfFault(fault)];
  if (fault.kind === "disconnect" && fault.noticeMs > 0) variants.push({ ...fault, noticeMs: 0 });
  if (fault.kind === "busRestart" && fault.spreadMs > 0) variants.push({ ...fault, spreadMs: 0 });
  if (fault.kind === "cut" && fault.blackHole) variants.push({ ...fault, blackHole: false });
  return variants;
}

function shrinkOperation(operation: PlannedOperation): PlannedOperation[] {
  const variants: PlannedOperation[] = [];
  if ("process" in operation && operation.process > 0) variants.push({ ...operation, process: 0 });
  if (operation.kind === "monitor" && operation.forMs > 0) variants.push({ ...operation, forMs: 0 });
  if ("times" in operation && operation.times > 1) {
    variants.push({ ...operation, times: 1 });
    variants.push({ ...operation, times: Math.ceil(operation.times / 2) });
  }
  if (operation.kind === "crowd" && operation.groups > 1)
    variants.push({ ...operation, groups: Math.floor(operation.groups / 2) });
  if (operation.kind === "register" && operation.owner !== operation.node)
    variants.push({ ...operation, owner: operation.node });
  return variants;
}

/** The shrink steps for cluster plans, on any tier. */
export const CLUSTER_SHRINK_STEPS: ShrinkSteps<TestPlan> = {
  wholePlanSimplifications: WHOLE_PLAN_SIMPLIFICATIONS,
  plansWithLowerNodeIndexes,
  shrinkFault,
  shrinkOperation,
};
