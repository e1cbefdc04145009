import { detectionMs, LOSS_RANGE_MS, longestJobMs, MAX_JOB_MS, settleMs } from "../checking/busy-bounds.ts";
import { JOB_POSITIONS, type Job } from "../cluster/busy-process-clock.ts";
import { compareByTime } from "./generate.ts";
import type { TestPlan } from "./plan.ts";
import type { PlannedFault } from "./plan-faults.ts";
import { planLosesNoMessages } from "./plan-predicates.ts";
import type { RandomPicker } from "./random-picker.ts";

/** With rarer probes, there may be none between the end of a loss and the suspicion. */
const MAX_PROBE_EVERY_MS = 250;

/** By this time, the nodes know each other. */
const FIRST_FAULT_AT_MS = 3_000;

/** The slowest node: what it sends in reply to a frame waits for another job. */
export const SLOWEST_JOB = { kind: "busy", jobMs: MAX_JOB_MS, position: "beforeEndOfTurn" } as const;

/** Picks one or two nodes and their jobs. Long jobs are the hard case, so they get more weight. */
export function pickBusyNodes(picker: RandomPicker, nodes: number, maxJobMs: number) {
  const first = picker.integerBetween(0, nodes - 1);
  const busy = picker.trueWithProbability(0.3) ? [first, (first + 1) % nodes] : [first];
  return busy.map((node): Job & { kind: "busy"; node: number } => ({
    kind: "busy",
    node,
    jobMs: picker.integerOnLogScale(picker.pickOneOf([50, 0.6 * maxJobMs, maxJobMs]), maxJobMs),
    position: picker.pickOneOf(JOB_POSITIONS),
  }));
}

/** Adds busy nodes to the faults of a few plans, and turns a few others into `isOnlySlow` plans. */
export function withBusyNodesOrLoss(picker: RandomPicker, plan: TestPlan): TestPlan {
  const roll = picker.nextFloat();
  if (roll >= 0.22 || plan.faults.some(({ kind }) => kind === "successor")) return plan;
  // Only these plans show the rare mistakes in the handover of an arbiter.
  if (planLosesNoMessages(plan) && plan.faults.some(({ kind }) => kind === "depart")) return plan;
  if (roll < 0.015) return toLongJobsPlan(picker, plan);
  if (roll < 0.11) return toOnlySlowPlan(picker, plan);
  if (roll >= 0.21) return toQuietLossPlan(picker, plan);
  if (roll >= 0.2) return toBusyWitnessPlan(picker, plan);
  if (roll >= 0.19) return toBusyClaimerPlan(picker, plan);
  if (roll >= 0.16) return toDetectionPlan(picker, plan);
  const busy = pickBusyNodes(picker, plan.nodes, MAX_JOB_MS).map((job) => {
    const atMs = picker.integerBetween(400, plan.restAtMs >> 1);
    return { ...job, atMs, forMs: plan.restAtMs - atMs };
  });
  return { ...plan, faults: [...plan.faults, ...busy].sort(compareByTime) };
}

function toOnlySlowPlan(picker: RandomPicker, { patienceMs: _, ...plan }: TestPlan): TestPlan {
  const { nodes } = plan;
  const atMs = FIRST_FAULT_AT_MS + picker.integerBetween(0, 1_000);
  const jobs = picker.trueWithProbability(0.7) ? pickBusyNodes(picker, nodes, MAX_JOB_MS) : [];
  const jobMs = longestJobMs(jobs);
  const lossMs = jobMs > 0 ? 0 : picker.randomMsInRange(LOSS_RANGE_MS);
  const beginMs = picker.pickOneOf([FIRST_FAULT_AT_MS, atMs + jobMs, atMs + jobMs]);
  const operations = plan.operations.map((each) => ({ ...each, atMs: beginMs + each.atMs }));
  // Enough names that each node is the arbiter of some, at any point of a job.
  for (let index = 0; index < 20; index += 1) {
    const node = index % nodes;
    const name = `own ${index}`;
    operations.push({
      kind: "register",
      atMs: beginMs + picker.integerBetween(0, plan.restAtMs),
      node,
      name,
      owner: node,
      process: 0,
    });
  }
  operations.sort(compareByTime);
  const restAtMs = atMs + jobMs + plan.restAtMs + settleMs(jobMs, lossMs);
  const faults: PlannedFault[] = jobs.map((job) => ({ ...job, atMs, forMs: restAtMs - atMs }));
  if (lossMs > 0) {
    const loss = { kind: "deaf", atMs, forMs: lossMs } as const;
    faults.push({ ...loss, from: 0, to: 1 });
    if (picker.trueWithProbability(0.5)) faults.push({ ...loss, from: 1, to: 0 });
  }
  const gone = { atMs: atMs + picker.integerBetween(0, plan.restAtMs), node: nodes - 1 };
  const frozen = { kind: "pause", ...gone, forMs: detectionMs("freeze", jobMs, lossMs) + 1 } as const;
  const joins = { kind: "restart", atMs: gone.atMs, node: nodes } as const;
  faults.push(...picker.pickOneOf<PlannedFault[]>([[], [], [joins], [{ kind: "crash", ...gone }], [frozen]]));
  return {
    ...plan,
    isOnlySlow: true,
    probeEveryMs: lossMs > 0 ? Math.min(plan.probeEveryMs, MAX_PROBE_EVERY_MS) : plan.probeEveryMs,
    restAtMs,
    operations,
    faults,
  };
}

/** A new node joins one whose jobs need a raised `deadAfterMs`. */
function toLongJobsPlan(picker: RandomPicker, plan: TestPlan): TestPlan {
  const job = { jobMs: picker.integerBetween(5_000, 8_000), position: picker.pickOneOf(JOB_POSITIONS) };
  const atMs = FIRST_FAULT_AT_MS + picker.integerBetween(0, 3 * job.jobMs);
  const restAtMs = atMs + settleMs(job.jobMs, 0);
  const faults: PlannedFault[] = [
    { kind: "busy", atMs: FIRST_FAULT_AT_MS, forMs: restAtMs - FIRST_FAULT_AT_MS, node: 0, ...job },
    { kind: "restart", atMs, node: plan.nodes },
  ];
  return { ...plan, isOnlySlow: true, deadAfterMs: 60_000, restAtMs, operations: [], faults };
}

/** Two nodes with long jobs must notice that a third was killed, without suspecting each other. No other traffic helps them. */
function toDetectionPlan(picker: RandomPicker, plan: TestPlan): TestPlan {
  const forMs = settleMs(MAX_JOB_MS, 0);
  const busy = { kind: "busy", atMs: FIRST_FAULT_AT_MS, forMs } as const;
  const faults: PlannedFault[] = [
    { ...busy, node: 0, jobMs: MAX_JOB_MS, position: picker.pickOneOf(JOB_POSITIONS) },
    { ...busy, node: 1, jobMs: picker.integerBetween(1_500, MAX_JOB_MS), position: "beforeEndOfTurn" },
    { kind: "crash", atMs: FIRST_FAULT_AT_MS + picker.integerBetween(0, 15_000), node: 2 },
  ];
  return {
    ...plan,
    isOnlySlow: true,
    nodes: Math.max(3, plan.nodes),
    restAtMs: busy.atMs + forMs,
    operations: [],
    faults,
  };
}

/** A busy node and an idle one want the same names. If the busy one skips an arbiter, both get the name. */
function toBusyClaimerPlan(picker: RandomPicker, { patienceMs: _, ...plan }: TestPlan): TestPlan {
  const spanMs = 10 * MAX_JOB_MS;
  const operations = Array.from({ length: 40 }, (_, index) => {
    const fromMs = FIRST_FAULT_AT_MS + picker.integerBetween(2 * MAX_JOB_MS, spanMs - 3 * MAX_JOB_MS);
    return [fromMs, fromMs + picker.integerBetween(0, 3 * MAX_JOB_MS)].map(
      (atMs, node) =>
        ({ kind: "register", atMs, node, name: `both ${index}`, owner: node, process: 0 }) as const,
    );
  });
  const forMs = spanMs + settleMs(MAX_JOB_MS, 0);
  return {
    ...plan,
    isOnlySlow: true,
    restAtMs: FIRST_FAULT_AT_MS + forMs,
    operations: operations.flat().sort(compareByTime),
    faults: [{ ...SLOWEST_JOB, atMs: FIRST_FAULT_AT_MS, forMs, node: 0 }],
  };
}

/** Each node has its own bus server. One freezes, and the only witness for the links between servers is busy. */
function toBusyWitnessPlan(picker: RandomPicker, plan: TestPlan): TestPlan {
  const forMs = settleMs(MAX_JOB_MS, 0);
  const atMs = FIRST_FAULT_AT_MS + picker.integerBetween(5_000, 15_000);
  const faults: PlannedFault[] = [
    { ...SLOWEST_JOB, atMs: FIRST_FAULT_AT_MS, forMs, node: 0 },
    { kind: "pause", atMs, forMs: detectionMs("freeze", MAX_JOB_MS, 0) + 1, node: 2 },
  ];
  const restAtMs = FIRST_FAULT_AT_MS + forMs;
  return { ...plan, isOnlySlow: true, nodes: 3, busServers: 3, restAtMs, operations: [], faults };
}

/** Losses that can drop two heartbeats in a row. No other traffic shows that the sender is alive. */
function toQuietLossPlan(picker: RandomPicker, plan: TestPlan): TestPlan {
  const [count, everyMs] = [10, 6_000];
  const forMs = picker.integerBetween(1_300, 1_700);
  const faults = Array.from({ length: count }, (_, index): PlannedFault => {
    const atMs = FIRST_FAULT_AT_MS + index * everyMs + picker.integerBetween(0, 1_000);
    return { kind: "deaf", atMs, forMs, from: 0, to: 1 };
  });
  const restAtMs = FIRST_FAULT_AT_MS + count * everyMs;
  const probeEveryMs = Math.min(plan.probeEveryMs, MAX_PROBE_EVERY_MS);
  return { ...plan, isOnlySlow: true, probeEveryMs, restAtMs, operations: [], faults };
}
