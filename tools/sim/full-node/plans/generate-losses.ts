import type { PlannedOperation, TestPlan } from "../../plans/plan.ts";
import type { PlannedFault } from "../../plans/plan-faults.ts";
import type { RandomPicker } from "../../plans/random-picker.ts";

export const FAULTS_THAT_LOSE_FRAMES: ReadonlySet<PlannedFault["kind"]> = new Set([
  "cut",
  "deaf",
  "break",
  "disconnect",
  "slowConsumer",
  "busRestart",
]);

/** Each node has a member in this group and a listener of this topic, from long before the fault. */
const GROUP = "h";
const TOPIC = "hall";
const LEAD_MS = 2_500;

/**
 * Nodes send in every way as a fault begins, while it lasts, and as it ends. Some fall silent in the fault, so that no later
 * message reveals the loss.
 */
export function generateMessagesDuringLosses(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
  faults: readonly PlannedFault[],
): PlannedOperation[] {
  const losses = faults.filter(({ kind }) => FAULTS_THAT_LOSE_FRAMES.has(kind));
  if (losses.length === 0 || picker.trueWithProbability(0.5)) return [];
  const fault = picker.pickOneOf(losses);
  const forMs = "forMs" in fault ? fault.forMs : 0;
  const anyNode = (): number => picker.integerBetween(0, nodes - 1);
  const anyProcess = (): number => picker.integerBetween(0, processes - 1);
  const receivers = Array.from({ length: nodes }, (_, node): PlannedOperation[] => {
    const common = { atMs: Math.max(600, fault.atMs - LEAD_MS), node, process: anyProcess() };
    return [
      { ...common, kind: "join", group: GROUP },
      { ...common, kind: "subscribe", topic: TOPIC, as: "listener" },
    ];
  });
  const edgesMs = picker.trueWithProbability(0.4) ? [0] : [0, forMs / 2, forMs, forMs];
  const messages = Array.from({ length: picker.integerBetween(4, 24) }, (): PlannedOperation => {
    const offsetMs = picker.pickOneOf(edgesMs) + picker.integerBetween(-40, picker.pickOneOf([40, 1_200]));
    const common = {
      atMs: Math.min(restAtMs, Math.max(0, Math.round(fault.atMs + offsetMs))),
      node: fault.kind === "deaf" && picker.trueWithProbability(0.7) ? fault.from : anyNode(),
      process: anyProcess(),
      times: picker.integerBetween(1, 3),
    };
    const to = { owner: anyNode(), process: anyProcess() };
    return picker.pickOneOf<PlannedOperation>([
      { ...common, kind: "say", how: "send", to },
      { ...common, kind: "say", how: "call", to },
      { ...common, kind: "publish", group: GROUP },
      { ...common, kind: "broadcast", topic: TOPIC, how: "all" },
    ]);
  });
  return [...receivers.flat(), ...messages];
}
