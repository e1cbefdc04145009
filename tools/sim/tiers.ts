import type { AnyPlan } from "./any-plan.ts";
import { EXPECTED_CHANNEL_COVERAGE } from "./channels/invariants.ts";
import {
  CHANNEL_SHRINK_STEPS,
  type ChannelPlan,
  generateChannelPlan,
  parseChannelPlan,
} from "./channels/plan.ts";
import { runChannelPlan } from "./channels/run.ts";
import { CLUSTER_LEGEND } from "./cluster-legend.ts";
import { EXPECTED_COVERAGE_POINTS } from "./coverage-points.ts";
import { EXPECTED_LEASE_COVERAGE } from "./leases/coverage-points.ts";
import { LEASE_DIAGRAM_LEGEND } from "./leases/diagram-legend.ts";
import { generateLeasePlan } from "./leases/generate.ts";
import { type LeasePlan, parseLeasePlan } from "./leases/plan.ts";
import { runLeasePlan } from "./leases/run.ts";
import { LEASE_SHRINK_STEPS } from "./leases/shrink-steps.ts";
import type { Tracer } from "./machine/trace-lines.ts";
import { generateForMachines } from "./machine-scenarios.ts";
import { EXPECTED_OBJECT_COVERAGE } from "./objects/coverage-points.ts";
import { OBJECT_DIAGRAM_LEGEND } from "./objects/diagram-legend.ts";
import { generateObjectPlan } from "./objects/generate.ts";
import { type ObjectPlan, parseObjectPlan } from "./objects/plan.ts";
import { runObjectPlan } from "./objects/run.ts";
import { OBJECT_SHRINK_STEPS } from "./objects/shrink-steps.ts";
import { type Fault, type Plan, parsePlan } from "./plan.ts";
import { type RunResult, runSeed } from "./run.ts";
import { generateForShells } from "./shell/generate.ts";
import { generateForNetworks } from "./shell/generate-network.ts";
import { EXPECTED_SHELL_MARKS } from "./shell/marks.ts";
import { runShellSeed } from "./shell/run.ts";
import { CLUSTER_SHRINK_STEPS } from "./shrink-steps.ts";
import type { Tier } from "./tier.ts";

/** How deep into the product a plan for the cluster goes. */
export const CLUSTER_TIERS = ["machine", "shell", "network"] as const;
export type TierName = (typeof CLUSTER_TIERS)[number] | "leases" | "objects" | "channels";

interface Tiers extends Readonly<Record<TierName, unknown>> {
  /** The rules alone, without a promise. */
  readonly machine: Tier<Plan>;
  /** Whole nodes, by their public interface. */
  readonly shell: Tier<Plan>;
  /** Whole nodes on several bus servers, with long or narrow links. */
  readonly network: Tier<Plan>;
  /** What strict names stand on. */
  readonly leases: Tier<LeasePlan>;
  /** Objects with one owner per key, on whole nodes. */
  readonly objects: Tier<ObjectPlan>;
  /** Watches, history and live objects, on whole nodes with model clients. */
  readonly channels: Tier<ChannelPlan>;
}

const OF_CLUSTER = { parse: parsePlan, shrinkSteps: CLUSTER_SHRINK_STEPS, legend: CLUSTER_LEGEND } as const;

export const TIERS: Tiers = {
  machine: {
    ...OF_CLUSTER,
    name: "machine",
    options: ["--tier", "machine"],
    run: (plan, tell) => runSeed(plan, { tell }),
    generate: generateForMachines,
    expectedCoveragePoints: EXPECTED_COVERAGE_POINTS,
    seedsForFullCoverage: 10_000,
  },
  shell: {
    ...OF_CLUSTER,
    name: "shell",
    options: ["--tier", "shell"],
    run: runShells,
    generate: generateForShells,
    expectedCoveragePoints: EXPECTED_SHELL_MARKS,
    seedsForFullCoverage: 1_000,
  },
  network: {
    ...OF_CLUSTER,
    name: "network",
    options: ["--tier", "network"],
    run: runShells,
    generate: generateForNetworks,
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

/** Does something with a tier, whatever kind of plan it runs. */
export function withTier<T>(name: TierName, use: <P extends AnyPlan>(tier: Tier<P>) => T): T {
  if (name === "channels") return use(TIERS.channels);
  if (name === "objects") return use(TIERS.objects);
  return name === "leases" ? use(TIERS.leases) : use(TIERS[name]);
}

/** By which of the network's counts a fault is known to have been felt. The others cannot but be felt, where they find anybody. */
const FELT_AS: Partial<Record<Fault["kind"], string>> = {
  cut: "lostToCut",
  break: "lostToCut",
  deaf: "lostOneWay",
  clog: "clogged",
  repeat: "repeated",
};

async function runShells(plan: Plan, tell?: Tracer): Promise<RunResult> {
  const { events, hash, marks, injected, effects, violation } = await runShellSeed(plan, { tell });
  const felt = [...injected.keys()].filter((kind) => {
    const effect = FELT_AS[kind];
    return effect === undefined || (effects[effect] ?? 0) > 0;
  });
  return {
    seed: plan.seed,
    events,
    hash,
    marks: [...marks],
    injected,
    effective: new Set(felt),
    violation:
      violation === undefined
        ? undefined
        : { invariant: violation.invariant, seen: violation.seen, atMs: violation.atMs },
  };
}
