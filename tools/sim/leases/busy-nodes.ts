import { DEFAULT_LEASE_SETTINGS } from "../../../src/lease/settings.ts";
import { LOSS_RANGE_MS, longestJobMs, MAX_JOB_MS, settleMs } from "../checking/busy-bounds.ts";
import { pickBusyNodes } from "../plans/busy-nodes.ts";
import type { RandomPicker } from "../plans/random-picker.ts";
import { type LeaseFault, type LeaseTestPlan, MAX_PLAN_MS } from "./plan.ts";

/** Adds busy nodes to the faults of a few plans, and turns a few others into `isOnlySlow` plans. */
export function withBusyNodesOrLoss(picker: RandomPicker, original: LeaseTestPlan): LeaseTestPlan {
  const roll = picker.nextFloat();
  if (roll >= 0.2) return original;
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
  const lossMs = jobs.length > 0 ? 0 : picker.randomMsInRange(LOSS_RANGE_MS);
  const timeoutMs = settleMs(longestJobMs(jobs), lossMs);
  const restAtMs = plan.restAtMs + timeoutMs;
  const busy = jobs.map((job) => {
    const atMs = picker.integerBetween(0, plan.restAtMs >> 1);
    return { ...job, atMs, forMs: restAtMs - atMs };
  });
  return {
    ...plan,
    ...{ isOnlySlow: true, areClocksSound: true, settings: DEFAULT_LEASE_SETTINGS, restAtMs },
    operations: plan.operations.map((each) => ({ ...each, timeoutMs })),
    faults: lossMs > 0 ? generateLoss(picker, plan, lossMs) : busy,
  };
}

/** As an operation begins, its node stops hearing its peers and the servers, whose replies may cross the same route. */
function generateLoss(picker: RandomPicker, plan: LeaseTestPlan, forMs: number): LeaseFault[] {
  const { atMs, node } = picker.pickOneOf(plan.operations);
  const loss = { atMs, forMs, node };
  return [
    ...Array.from({ length: plan.nodes }, (_, other) => ({ kind: "deaf", ...loss, other }) as const),
    ...Array.from({ length: plan.servers }, (_, server) => ({ kind: "mute", ...loss, server }) as const),
  ];
}
