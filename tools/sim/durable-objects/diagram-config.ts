import type { BaseTestPlan } from "../plans/base-plan.ts";
import type { DiagramConfig } from "../reports/diagram.ts";

/** The diagram of an object simulation has one column per node. */
export const OBJECT_DIAGRAM_CONFIG: DiagramConfig<BaseTestPlan> = {
  columnTitle: (columnIndex) => `n${columnIndex}`,
  buildNodeStatusHistory: () => ({ nodeStatusAt: () => "up" }),
  isLifecycleEvent: ({ kind, diagramColumnIndex }) => kind !== "seen" || diagramColumnIndex === -1,
  isHiddenInDiagram: ({ mentionedNamesAndIds }) => mentionedNamesAndIds.length === 0,
};
