import type { AnySimulationPlan } from "./any-plan.ts";
import { EXPECTED_CHANNEL_COVERAGE } from "./channels/invariants.ts";
import {
  CHANNEL_SHRINK_STEPS,
  type ChannelPlan,
  generateChannelPlan,
  parseChannelPlan,
} from "./channels/plan.ts";
import { runChannelPlan } from "./channels/run.ts";
import { CLUSTER_DIAGRAM_LEGEND } from "./cluster-diagram-legend.ts";
import { EXPECTED_COVERAGE_POINTS } from "./coverage-points.ts";
import { EXPECTED_LEASE_COVERAGE } from "./leases/coverage-points.ts";
import { LEASE_DIAGRAM_LEGEND } from "./leases/diagram-legend.ts";
import { generateLeasePlan } from "./leases/generate.ts";
import { type LeasePlan, parseLeasePlan } from "./leases/plan.ts";
import { runLeasePlan } from "./leases/run.ts";
import { LEASE_SHRINK_STEPS } from "./leases/shrink-steps.ts";
import type { Tracer } from "./machine/trace-lines.ts";
import { generateMachinePlan } from "./machine-scenarios.ts";
import { EXPECTED_OBJECT_COVERAGE } from "./objects/coverage-points.ts";
import { OBJECT_DIAGRAM_LEGEND } from "./objects/diagram-legend.ts";
import { generateObjectPlan } from "./objects/generate.ts";
import { type ObjectPlan, parseObjectPlan } from "./objects/plan.ts";
import { runObjectPlan } from "./objects/run.ts";
import { OBJECT_SHRINK_STEPS } from "./objects/shrink-steps.ts";
import { type Fault, type Plan, parsePlan } from "./plan.ts";
import { type RunResult, runSeed } from "./run.ts";
import { EXPECTED_SHELL_COVERAGE } from "./shell/coverage-points.ts";
import { generateShellPlan } from "./shell/generate.ts";
import { generateNetworkPlan } from "./shell/generate-network.ts";
import { runShellSeed } from "./shell/run.ts";
import { CLUSTER_SHRINK_STEPS } from "./shrink-steps.ts";
import type { SimulationTier } from "./tier.ts";

/** The tiers that can run a cluster plan, from bare state machines to whole nodes on several servers. */
export const CLUSTER_TIERS = ["machine", "shell", "network"] as const;
export type SimulationTierName = (typeof CLUSTER_TIERS)[number] | "leases" | "objects" | "channels";

interface SimulationTiers extends Readonly<Record<SimulationTierName, unknown>> {
  /** The synchronous state machines alone, without I/O or promises. */
  readonly machine: SimulationTier<Plan>;
  /** Whole nodes, tested through their public API. */
  readonly shell: SimulationTier<Plan>;
  /** Whole nodes on several bus servers, with slow or low-bandwidth links. */
  readonly network: SimulationTier<Plan>;
  /** The lease protocol that strict names are built on. */
  readonly leases: SimulationTier<LeasePlan>;
  /** Objects with one owner per key, on whole nodes. */
  readonly objects: SimulationTier<ObjectPlan>;
  /** Watches, history and live objects, on whole nodes with model clients. */
  readonly channels: SimulationTier<ChannelPlan>;
}

const CLUSTER_TIER_DEFAULTS = {
  parse: parsePlan,
  shrinkSteps: CLUSTER_SHRINK_STEPS,
  legend: CLUSTER_DIAGRAM_LEGEND,
} as const;

export const SIMULATION_TIERS: SimulationTiers = {
  machine: {
    ...CLUSTER_TIER_DEFAULTS,
    name: "machine",
    options: ["--tier", "machine"],
    run: (plan, tracer) => runSeed(plan, { tracer }),
    generate: generateMachinePlan,
    expectedCoveragePoints: EXPECTED_COVERAGE_POINTS,
    seedsForFullCoverage: 10_000,
  },
  shell: {
    ...CLUSTER_TIER_DEFAULTS,
    name: "shell",
    options: ["--tier", "shell"],
    run: runShellTier,
    generate: generateShellPlan,
    expectedCoveragePoints: EXPECTED_SHELL_COVERAGE,
    seedsForFullCoverage: 1_000,
  },
  network: {
    ...CLUSTER_TIER_DEFAULTS,
    name: "network",
    options: ["--tier", "network"],
    run: runShellTier,
    generate: generateNetworkPlan,
    expectedCoveragePoints: ["a large table is fetched", "a node starts while a peer is reachable"],
    seedsForFullCoverage: 100,
  },
  leases: {
    name: "leases",
    options: ["--workload", "leases"],
    run: runLeasePlan,
    generate: generateLeasePlan,
    parse: parseLeasePlan,
    shrinkSteps: LEASE_SHRINK_STEPS,
    legend: LEASE_DIAGRAM_LEGEND,
    expectedCoveragePoints: EXPECTED_LEASE_COVERAGE,
    seedsForFullCoverage: 1_000,
  },
  objects: {
    name: "objects",
    options: ["--workload", "objects"],
    run: runObjectPlan,
    generate: generateObjectPlan,
    parse: parseObjectPlan,
    shrinkSteps: OBJECT_SHRINK_STEPS,
    legend: OBJECT_DIAGRAM_LEGEND,
    expectedCoveragePoints: EXPECTED_OBJECT_COVERAGE,
    seedsForFullCoverage: 1_000,
  },
  channels: {
    name: "channels",
    options: ["--workload", "channels"],
    run: runChannelPlan,
    generate: generateChannelPlan,
    parse: parseChannelPlan,
    shrinkSteps: CHANNEL_SHRINK_STEPS,
    legend: { ...OBJECT_DIAGRAM_LEGEND, isNoise: () => false },
    expectedCoveragePoints: EXPECTED_CHANNEL_COVERAGE,
    seedsForFullCoverage: 1_000,
  },
};

/** Calls `use` with the named tier, keeping the tier's plan type. */
export function withSimulationTier<T>(
  name: SimulationTierName,
  use: <P extends AnySimulationPlan>(tier: SimulationTier<P>) => T,
): T {
  if (name === "channels") return use(SIMULATION_TIERS.channels);
  if (name === "objects") return use(SIMULATION_TIERS.objects);
  return name === "leases" ? use(SIMULATION_TIERS.leases) : use(SIMULATION_TIERS[name]);
}

/**
 * The network counter that shows whether each kind of fault had an effect. Kinds that are not listed always count as
 * effective.
 */
const FAULT_EFFECT_COUNTERS: Partial<Record<Fault["kind"], string>> = {
  cut: "lostToCut",
  break: "lostToCut",
  deaf: "lostOneWay",
  clog: "clogged",
  repeat: "repeated",
};

async function runShellTier(plan: Plan, tracer?: Tracer): Promise<RunResult> {
  const { events, hash, coveragePoints, injected, faultEffectCounts, violation } = await runShellSeed(plan, {
    tracer,
  });
  const effectiveKinds = [...injected.keys()].filter((kind) => {
    const effect = FAULT_EFFECT_COUNTERS[kind];
    return effect === undefined || (faultEffectCounts[effect] ?? 0) > 0;
  });
  return {
    seed: plan.seed,
    events,
    hash,
    coveragePoints: [...coveragePoints],
    injectedFaults: injected,
    effectiveFaults: new Set(effectiveKinds),
    violation:
      violation === undefined
        ? undefined
        : { invariant: violation.invariant, seen: violation.seen, atMs: violation.atMs },
  };
}
