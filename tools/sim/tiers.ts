import type { AnySimulationPlan } from "./any-plan.ts";
import { EXPECTED_CHANNEL_COVERAGE } from "./channels/invariants.ts";
import {
  CHANNEL_SHRINK_STEPS,
  type ChannelTestPlan,
  generateChannelTestPlan,
  parseChannelTestPlan,
} from "./channels/plan.ts";
import { runChannelTestPlan } from "./channels/run.ts";
import { CLUSTER_DIAGRAM_LEGEND } from "./cluster-diagram-legend.ts";
import { EXPECTED_COVERAGE_POINTS } from "./coverage-points.ts";
import { EXPECTED_LEASE_COVERAGE } from "./leases/coverage-points.ts";
import { LEASE_DIAGRAM_LEGEND } from "./leases/diagram-legend.ts";
import { generateLeaseTestPlan } from "./leases/generate.ts";
import { type LeaseTestPlan, parseLeaseTestPlan } from "./leases/plan.ts";
import { runLeaseTestPlan } from "./leases/run.ts";
import { LEASE_SHRINK_STEPS } from "./leases/shrink-steps.ts";
import type { Tracer } from "./machine/trace-lines.ts";
import { generateStateMachineTestPlan } from "./machine-scenarios.ts";
import { EXPECTED_OBJECT_COVERAGE } from "./objects/coverage-points.ts";
import { OBJECT_DIAGRAM_LEGEND } from "./objects/diagram-legend.ts";
import { generateObjectTestPlan } from "./objects/generate.ts";
import { type ObjectTestPlan, parseObjectTestPlan } from "./objects/plan.ts";
import { runObjectPlan } from "./objects/run.ts";
import { OBJECT_SHRINK_STEPS } from "./objects/shrink-steps.ts";
import { type Fault, parseTestPlan, type TestPlan } from "./plan.ts";
import { type RunResult, runSeed } from "./run.ts";
import { generateServiceTestPlan } from "./services/generate.ts";
import { EXPECTED_SERVICE_COVERAGE } from "./services/invariants.ts";
import { parseServiceTestPlan, SERVICE_SHRINK_STEPS, type ServiceTestPlan } from "./services/plan.ts";
import { runServiceTestPlan } from "./services/run.ts";
import { EXPECTED_FULL_NODE_COVERAGE } from "./shell/coverage-points.ts";
import { generateFullNodeTestPlan } from "./shell/generate.ts";
import { generateNetworkTestPlan } from "./shell/generate-network.ts";
import { runFullNodeSimulation } from "./shell/run.ts";
import { CLUSTER_SHRINK_STEPS } from "./shrink-steps.ts";
import type { SimulationTier } from "./tier.ts";

/** The tiers that can run a cluster plan, from bare state machines to whole nodes on several servers. */
export const CLUSTER_SIMULATION_TIERS = ["machine", "shell", "network"] as const;
export type SimulationTierName =
  | (typeof CLUSTER_SIMULATION_TIERS)[number]
  | "leases"
  | "objects"
  | "channels"
  | "services";

interface SimulationTiers extends Readonly<Record<SimulationTierName, unknown>> {
  /** The synchronous state machines alone, without I/O or promises. */
  readonly machine: SimulationTier<TestPlan>;
  /** Whole nodes, tested through their public API. */
  readonly shell: SimulationTier<TestPlan>;
  /** Whole nodes on several bus servers, with slow or low-bandwidth links. */
  readonly network: SimulationTier<TestPlan>;
  /** The lease protocol that strict names are built on. */
  readonly leases: SimulationTier<LeaseTestPlan>;
  /** Objects with one owner per key, on whole nodes. */
  readonly objects: SimulationTier<ObjectTestPlan>;
  /** Watches, history and live objects, on whole nodes with model clients. */
  readonly channels: SimulationTier<ChannelTestPlan>;
  /** Calls, reads, streams and one-way messages to services, on whole nodes. */
  readonly services: SimulationTier<ServiceTestPlan>;
}

const CLUSTER_TIER_DEFAULTS = {
  parse: parseTestPlan,
  shrinkSteps: CLUSTER_SHRINK_STEPS,
  legend: CLUSTER_DIAGRAM_LEGEND,
} as const;

export const SIMULATION_TIERS: SimulationTiers = {
  machine: {
    ...CLUSTER_TIER_DEFAULTS,
    name: "machine",
    options: ["--tier", "machine"],
    run: (plan, tracer) => runSeed(plan, { tracer }),
    generate: generateStateMachineTestPlan,
    expectedCoveragePoints: EXPECTED_COVERAGE_POINTS,
    seedsForFullCoverage: 10_000,
  },
  shell: {
    ...CLUSTER_TIER_DEFAULTS,
    name: "shell",
    options: ["--tier", "shell"],
    run: runPlanOnFullNodes,
    generate: generateFullNodeTestPlan,
    expectedCoveragePoints: EXPECTED_FULL_NODE_COVERAGE,
    seedsForFullCoverage: 1_000,
  },
  network: {
    ...CLUSTER_TIER_DEFAULTS,
    name: "network",
    options: ["--tier", "network"],
    run: runPlanOnFullNodes,
    generate: generateNetworkTestPlan,
    expectedCoveragePoints: ["a large table is fetched", "a node starts while a peer is reachable"],
    seedsForFullCoverage: 100,
  },
  leases: {
    name: "leases",
    options: ["--workload", "leases"],
    run: runLeaseTestPlan,
    generate: generateLeaseTestPlan,
    parse: parseLeaseTestPlan,
    shrinkSteps: LEASE_SHRINK_STEPS,
    legend: LEASE_DIAGRAM_LEGEND,
    expectedCoveragePoints: EXPECTED_LEASE_COVERAGE,
    seedsForFullCoverage: 1_000,
  },
  objects: {
    name: "objects",
    options: ["--workload", "objects"],
    run: runObjectPlan,
    generate: generateObjectTestPlan,
    parse: parseObjectTestPlan,
    shrinkSteps: OBJECT_SHRINK_STEPS,
    legend: OBJECT_DIAGRAM_LEGEND,
    expectedCoveragePoints: EXPECTED_OBJECT_COVERAGE,
    seedsForFullCoverage: 1_000,
  },
  channels: {
    name: "channels",
    options: ["--workload", "channels"],
    run: runChannelTestPlan,
    generate: generateChannelTestPlan,
    parse: parseChannelTestPlan,
    shrinkSteps: CHANNEL_SHRINK_STEPS,
    legend: { ...OBJECT_DIAGRAM_LEGEND, isNoise: () => false },
    expectedCoveragePoints: EXPECTED_CHANNEL_COVERAGE,
    seedsForFullCoverage: 1_000,
  },
  services: {
    name: "services",
    options: ["--workload", "services"],
    run: runServiceTestPlan,
    generate: generateServiceTestPlan,
    parse: parseServiceTestPlan,
    shrinkSteps: SERVICE_SHRINK_STEPS,
    legend: { ...OBJECT_DIAGRAM_LEGEND, isNoise: () => false },
    expectedCoveragePoints: EXPECTED_SERVICE_COVERAGE,
    seedsForFullCoverage: 1_000,
  },
};

/** Calls `use` with the named tier, keeping the tier's plan type. */
export function withSimulationTier<T>(
  name: SimulationTierName,
  use: <P extends AnySimulationPlan>(tier: SimulationTier<P>) => T,
): T {
  if (name === "services") return use(SIMULATION_TIERS.services);
  if (name === "channels") return use(SIMULATION_TIERS.channels);
  if (name === "objects") return use(SIMULATION_TIERS.objects);
  return name === "leases" ? use(SIMULATION_TIERS.leases) : use(SIMULATION_TIERS[name]);
}

/**
 * The network counter that shows whether each kind of fault had an effect. Kinds that are not listed always count as
 * effective.
 */
const NETWORK_COUNTER_BY_FAULT_KIND: Partial<Record<Fault["kind"], string>> = {
  cut: "lostToCut",
  break: "lostToCut",
  deaf: "lostOneWay",
  clog: "clogged",
  repeat: "repeated",
};

async function runPlanOnFullNodes(plan: TestPlan, tracer?: Tracer): Promise<RunResult> {
  const { events, hash, coveragePoints, injected, faultEffectCounts, violation } =
    await runFullNodeSimulation(plan, {
      tracer,
    });
  const effectiveKinds = [...injected.keys()].filter((kind) => {
    const effect = NETWORK_COUNTER_BY_FAULT_KIND[kind];
    return effect === undefined || (faultEffectCounts[effect] ?? 0) > 0;
  });
  return {
    seed: plan.seed,
    events,
    hash,
    coveragePoints: [...coveragePoints],
    injectedFaults: injected,
    faultsThatHadEffect: new Set(effectiveKinds),
    violation:
      violation === undefined
        ? undefined
        : { invariant: violation.invariant, seen: violation.seen, atMs: violation.atMs },
  };
}
