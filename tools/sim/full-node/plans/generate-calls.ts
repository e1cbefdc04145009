import type { PlannedOperation, TestPlan } from "../../plans/plan.ts";
import type { RandomPicker } from "../../plans/random-picker.ts";

/** The timeouts that callers choose from. */
export const CALL_TIMEOUT_CHOICES_MS = [30, 200, 1_000, 3_000];

/** Generates calls with short timeouts, half of them around a fault. Some replies exceed the maximum frame size. */
export function generateCallsWithTimeouts(picker: RandomPicker, plan: TestPlan): PlannedOperation[] {
  const { nodes, processes, restAtMs, faults } = plan;
  if (picker.trueWithProbability(0.4)) return [];
  const callsToFailingNodes = faults.flatMap((fault) => {
    if (fault.kind === "depart") return generateCallsToExitingProcess(picker, nodes, processes, fault, 500);
    if (fault.kind === "crash") return generateCallsToExitingProcess(picker, nodes, processes, fault, 4_000);
    // A paused node reads these calls only when it resumes, long after the callers have seen it go down.
    if (fault.kind !== "pause") return [];
    const calls = generateCallsToExitingProcess(
      picker,
      nodes,
      processes,
      { ...fault, atMs: fault.atMs + 1_000 },
      0,
    );
    // Half of the time the callers abort instead, which the callee cannot infer from a deadline.
    return picker.trueWithProbability(0.5)
      ? calls
      : calls.map((call) => ({ ...call, withinMs: 300, by: "signal" as const }));
  });
  const exit = { atMs: picker.integerBetween(600, restAtMs), node: picker.integerBetween(0, nodes - 1) };
  const callsToExitingProcess = picker.trueWithProbability(0.5)
    ? generateCallsToExitingProcess(picker, nodes, processes, exit, 4_000)
    : [];
  const exits = callsToExitingProcess
    .slice(0, 1)
    .map(({ to }) => ({ kind: "exit" as const, ...exit, process: to.process }));
  const timedCalls = Array.from({ length: picker.integerBetween(1, 12) }, (): PlannedOperation => {
    const near =
      faults.length > 0 && picker.trueWithProbability(0.5) ? picker.pickOneOf(faults).atMs : undefined;
    return {
      kind: "ask",
      atMs:
        near === undefined
          ? picker.integerBetween(400, restAtMs)
          : Math.max(400, near + picker.integerBetween(-50, 1_000)),
      node: picker.integerBetween(0, nodes - 1),
      process: picker.integerBetween(0, processes - 1),
      to: { owner: picker.integerBetween(0, nodes - 1), process: picker.integerBetween(0, processes - 1) },
      withinMs: picker.pickOneOf(CALL_TIMEOUT_CHOICES_MS),
      by: picker.pickOneOf(["time", "signal"] as const),
      holdMs: picker.pickOneOf([0, 0, 30]),
      answerBytes: picker.pickOneOf([10, 10, 3_000, 40_000, 400_000]),
      times: picker.integerBetween(1, 3),
    };
  });
  return [
    ...callsToFailingNodes,
    ...callsToExitingProcess,
    ...exits,
    ...generateOutOfOrderTimeouts(picker, plan),
    ...timedCalls,
  ].filter(({ atMs }) => atMs <= restAtMs);
}

/** One node makes several concurrent calls that time out in a different order than they were made. */
function generateOutOfOrderTimeouts(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (picker.trueWithProbability(0.6)) return [];
  const common = {
    kind: "ask",
    atMs: picker.integerBetween(400, restAtMs),
    node: picker.integerBetween(0, nodes - 1),
    to: { owner: picker.integerBetween(0, nodes - 1), process: picker.integerBetween(0, processes - 1) },
    holdMs: 700,
    answerBytes: 10,
    times: 1,
  } as const;
  return Array.from({ length: 6 }, () => ({
    ...common,
    process: picker.integerBetween(0, processes - 1),
    withinMs: picker.pickOneOf([30, 60, 100, 200, 400, 600]),
    by: picker.pickOneOf(["time", "time", "signal"] as const),
  }));
}

/**
 * One node makes many calls. Some are answered at once and the rest time out, so deadlines are added and removed in
 * random order.
 */
export function generateFastAndTimedOutCalls(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (nodes < 3 || picker.trueWithProbability(0.3)) return [];
  const fromMs = picker.integerBetween(400, restAtMs - 100);
  const node = picker.integerBetween(0, nodes - 1);
  const quick = { to: { owner: (node + 1) % nodes, process: 0 }, holdMs: 0 };
  const slow = { to: { owner: (node + 2) % nodes, process: 0 }, holdMs: 1_000 };
  return Array.from({ length: 60 }, () => ({
    ...{
      kind: "ask",
      atMs: fromMs + picker.integerBetween(0, 100),
      node,
      process: picker.integerBetween(0, processes - 1),
    },
    ...(picker.trueWithProbability(0.45) ? quick : slow),
    ...{
      withinMs: picker.pickOneOf([60, 120, 250, 500, 1_000, 1_900]),
      by: "time",
      answerBytes: 10,
      times: 1,
    },
  }));
}

/**
 * While process A handles a call, it calls B, and B calls A back. This counts as a call cycle until A moves on to its
 * next message.
 */
export function generateCircularCalls(
  picker: RandomPicker,
  { nodes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (picker.trueWithProbability(0.3)) return [];
  const here = { owner: picker.integerBetween(0, nodes - 1), process: 0 };
  const there = { owner: (here.owner + picker.integerBetween(1, nodes - 1)) % nodes, process: 0 };
  const atMs = picker.integerBetween(400, Math.max(400, restAtMs - 500));
  const ask = (from: typeof here, to: typeof here, afterMs: number, holdMs: number): PlannedOperation => ({
    ...{ kind: "ask", atMs: atMs + afterMs, node: from.owner, process: from.process, to },
    ...{ withinMs: 20_000, by: "time", holdMs, answerBytes: 10, times: 1 },
  });
  return [
    ask(there, here, 0, picker.pickOneOf([500, 1_600])),
    ask(there, here, 10, 1_200),
    ask(here, there, 150, 2_000),
    ask(there, here, 300, 0),
  ].filter((operation) => operation.atMs <= restAtMs);
}

/** Generates calls to a slow process that exits, or whose node stops, before it replies. */
function generateCallsToExitingProcess(
  picker: RandomPicker,
  nodes: number,
  processes: number,
  end: { readonly atMs: number; readonly node: number },
  holdMs: number,
): Extract<PlannedOperation, { kind: "ask" }>[] {
  const to = { owner: end.node, process: picker.integerBetween(0, processes - 1) };
  return Array.from({ length: picker.integerBetween(1, 2) }, () => ({
    kind: "ask",
    atMs: Math.max(400, end.atMs - picker.integerBetween(10, 1_000)),
    node: picker.trueWithProbability(0.3) ? end.node : picker.integerBetween(0, nodes - 1),
    process: picker.integerBetween(0, processes - 1),
    to,
    withinMs: 20_000,
    by: "time",
    holdMs,
    answerBytes: 10,
    times: picker.integerBetween(1, 3),
  }));
}
