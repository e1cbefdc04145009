import { DEFAULT_LEASE_SETTINGS, leaseTimes } from "../../../src/lease/settings.ts";
import { LOSS_RANGE_MS, longestJobMs, MAX_JOB_MS, settleMs } from "../checking/busy-bounds.ts";
import { JOB_POSITIONS } from "../cluster/busy-process-clock.ts";
import { pickBusyNodes, SLOWEST_JOB } from "../plans/busy-nodes.ts";
import type { RandomPicker } from "../plans/random-picker.ts";
import { type LeaseFault, type LeaseTestPlan, MAX_PLAN_MS } from "./plan.ts";

/** With `amongTimers`, the first renewal can leave two jobs late, and its reply waits for a third. Longer jobs cost the lease. */
const MAX_TIMER_JOB_MS = 2_100;

/** Just short of `requestMs`, so that a renewal and its retry are each almost a whole job late. */
const AWKWARD_JOB_MS = 1_650;

/** Adds busy nodes to the faults of a few plans, and turns a few others into `isOnlySlow` plans. */
export function withBusyNodesOrLoss(picker: RandomPicker, original: LeaseTestPlan): LeaseTestPlan {
  const roll = picker.nextFloat();
  if (roll >= 0.21) return original;
  if (roll >= 0.2) return toFreeLookupPlan(picker, original);
  if (roll < 0.08) return toOnlySlowPlan(picker, stretch(original, 10));
  const plan = stretch(original, picker.pickOneOf([1, 3, 10]));
  // Safety must also hold if the jobs are too long to keep a lease.
  const maxJobMs = plan.settings.ttlMs * picker.pickOneOf([0.25, 0.25, 0.5, 1.2]);
  const busy = pickBusyNodes(picker, plan.nodes, maxJobMs).map((job) => {
    const atMs = picker.integerBetween(0, plan.restAtMs >> 1);
    return { ...job, atMs, forMs: plan.restAtMs - atMs };
  });
  return { ...plan, faults: [...plan.faults, ...busy] };
}

/** Multiplies `ttlMs` and all other times but the network's delay, because what counts as a stall does not depend on `ttlMs`. */
function stretch(plan: LeaseTestPlan, factor: number): LeaseTestPlan {
  return JSON.parse(JSON.stringify(plan), (key, value) =>
    key.endsWith("Ms") && typeof value === "number" ? Math.min(MAX_PLAN_MS, value * factor) : value,
  );
}

function toOnlySlowPlan(picker: RandomPicker, plan: LeaseTestPlan): LeaseTestPlan {
  const jobs = picker.trueWithProbability(0.75) ? pickBusyNodes(picker, plan.nodes, MAX_JOB_MS) : [];
  const lossMs =
    jobs.length > 0 && picker.trueWithProbability(0.3) ? 0 : picker.randomMsInRange(LOSS_RANGE_MS);
  const timeoutMs = settleMs(longestJobMs(jobs), lossMs);
  const restAtMs = plan.restAtMs + timeoutMs;
  const busy = jobs.flatMap((job): LeaseFault[] => {
    const atMs = picker.integerBetween(0, plan.restAtMs >> 1);
    const jobMs = Math.min(
      job.jobMs,
      picker.pickOneOf([MAX_JOB_MS, MAX_JOB_MS, AWKWARD_JOB_MS]),
      job.position === "amongTimers" ? MAX_TIMER_JOB_MS : MAX_JOB_MS,
    );
    const fault = { ...job, jobMs, atMs, forMs: restAtMs - atMs };
    // A node that is busy from its start must also open its sessions between jobs.
    return picker.trueWithProbability(0.3)
      ? [{ kind: "crash", atMs, forMs: 0, node: job.node }, fault]
      : [fault];
  });
  const operation = picker.pickOneOf(plan.operations);
  const { node } = jobs[0] ?? operation;
  const { ttlMs } = DEFAULT_LEASE_SETTINGS;
  // A node renews early only once it knows that it is busy.
  const firstLossMs = Math.max(operation.atMs, ...busy.map(({ atMs }) => atMs + ttlMs));
  const losses: LeaseFault[] = [];
  for (
    let atMs = firstLossMs;
    lossMs > 0 && atMs < restAtMs;
    atMs += picker.integerBetween(2 * ttlMs, 3 * ttlMs)
  )
    losses.push(...generateLoss(plan, { atMs, forMs: lossMs, node }));
  const held = { kind: "acquire", atMs: 0, node, name: "held", wait: false, holdMs: restAtMs } as const;
  return {
    ...plan,
    ...{ isOnlySlow: true, areClocksSound: true, settings: DEFAULT_LEASE_SETTINGS, restAtMs },
    operations: [held, ...plan.operations].map((each) => ({ ...each, timeoutMs })),
    faults: [...busy, ...losses],
  };
}

/** A node with the longest jobs looks up a free name, which takes two reads within the life of a vote. */
function toFreeLookupPlan(picker: RandomPicker, plan: LeaseTestPlan): LeaseTestPlan {
  const atMs = picker.integerBetween(2 * MAX_JOB_MS, 6 * MAX_JOB_MS);
  const timeoutMs = settleMs(MAX_JOB_MS, 0);
  const restAtMs = atMs + timeoutMs;
  const job = { ...SLOWEST_JOB, position: picker.pickOneOf(JOB_POSITIONS) };
  return {
    ...plan,
    ...{ isOnlySlow: true, areClocksSound: true, settings: DEFAULT_LEASE_SETTINGS, restAtMs },
    operations: [{ kind: "lookup", atMs, node: 0, name: "free", timeoutMs }],
    faults: [{ ...job, atMs: MAX_JOB_MS, forMs: restAtMs - MAX_JOB_MS, node: 0 }],
  };
}

/** The node stops hearing its peers and the servers, whose replies may cross the same route. */
function generateLoss(
  plan: LeaseTestPlan,
  loss: { atMs: number; forMs: number; node: number },
): LeaseFault[] {
  return [
    ...Array.from({ length: plan.nodes }, (_, other) => ({ kind: "deaf", ...loss, other }) as const),
    ...Array.from({ length: plan.servers }, (_, server) => ({ kind: "mute", ...loss, server }) as const),
  ];
}

/** A loss that outlasts `requestMs` also takes the probes that follow, so the servers count as unreachable. */
export function explainsNoQuorum(plan: LeaseTestPlan, span: { beganMs: number; endedMs: number }): boolean {
  const { requestMs } = leaseTimes(plan.settings);
  return plan.faults.some(
    (fault) =>
      fault.kind === "mute" &&
      fault.forMs > requestMs &&
      fault.atMs <= span.endedMs &&
      fault.atMs + fault.forMs >= span.beganMs,
  );
}
