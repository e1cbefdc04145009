import type { TestPlan } from "./plan.ts";

/**
 * The fields in which an operation or a fault refers to a node that it needs. The sides of a partition may list unused
 * nodes too.
 */
export const NODE_INDEX_FIELDS: ReadonlySet<string> = new Set([
  "node",
  "owner",
  "watched",
  "from",
  "to",
  "of",
]);

/** Returns the indexes of the nodes that a plan's operations and faults use. */
export function nodeIndexesUsedBy({ operations, faults }: TestPlan): ReadonlySet<number> {
  const used = new Set<number>();
  JSON.stringify([operations, faults], (key, value) => {
    if (NODE_INDEX_FIELDS.has(key) && typeof value === "number") used.add(value);
    return value;
  });
  return used;
}

/**
 * Returns plans in which the last used initial node has swapped indexes with an earlier, unused one. Every such swap is
 * offered, because indexes also affect which node arbitrates which name.
 */
export function plansWithLowerNodeIndexes(plan: TestPlan): readonly TestPlan[] {
  const used = nodeIndexesUsedBy(plan);
  const nodeIndexes = Array.from({ length: plan.nodes }, (_, nodeIndex) => nodeIndex);
  const last = nodeIndexes.findLast((nodeIndex) => used.has(nodeIndex)) ?? 0;
  return nodeIndexes
    .filter((nodeIndex) => nodeIndex < last && !used.has(nodeIndex))
    .map((free) =>
      remapNodeIndexes(plan, (nodeIndex) =>
        nodeIndex === last ? free : nodeIndex === free ? last : nodeIndex,
      ),
    );
}

function remapNodeIndexes(plan: TestPlan, move: (nodeIndex: number) => number): TestPlan {
  const { operations, faults } = plan;
  const moved = JSON.stringify({ operations, faults }, (key, value) => {
    if (NODE_INDEX_FIELDS.has(key) && typeof value === "number") return move(value);
    return key === "sides" ? (value as number[][]).map((side) => side.map(move)) : value;
  });
  return { ...plan, ...(JSON.parse(moved) as Pick<TestPlan, "operations" | "faults">) };
}

/** Removes nodes that never start from the sides of partitions. */
export function removeUnstartedNodesFromPartitions(plan: TestPlan): TestPlan | undefined {
  const used = nodeIndexesUsedBy(plan);
  const exists = (nodeIndex: number): boolean => nodeIndex < plan.nodes || used.has(nodeIndex);
  const all = plan.faults.flatMap((fault) => (fault.kind === "cut" ? fault.sides.flat() : []));
  if (all.every(exists)) return undefined;
  return {
    ...plan,
    faults: plan.faults.map((fault) => {
      if (fault.kind !== "cut") return fault;
      const sides = fault.sides.map((side) => side.filter(exists));
      return { ...fault, sides: sides.filter((side) => side.length > 0) };
    }),
  };
}
