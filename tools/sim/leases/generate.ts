import { type Random, SeededRandom } from "../../../src/kernel/random.ts";
import type { LeaseSettings } from "../../../src/lease/settings.ts";
import { LEASES_WORKLOAD } from "../plans/base-plan.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import { withBusyNodesOrLoss } from "./busy-nodes.ts";
import type { LeaseFault, LeaseOperation, LeaseTestPlan } from "./plan.ts";
import { type ClusterSizeAndDuration, LEASE_SCENARIOS, type OperationsAndFaults } from "./scenarios.ts";

/** A short TTL, so that one simulation run covers many lease periods. */
const LEASE_SETTINGS: LeaseSettings = { ttlMs: 1_000, clockRateBound: 0.02, serverStepMs: 40 };
const LEASE_NAMES = ["x", "y", "z"];
/** Time between data losses on lease servers. Longer than the guard period, so that one recovers before the next fails. */
const MIN_MS_BETWEEN_DATA_LOSSES = 2_600;

/** The share of plans that consist of one scripted scenario and few other events. */
const SCRIPTED_SCENARIO_PROBABILITY = 0.2;

export function generateLeaseTestPlan(seed: string): LeaseTestPlan {
  return withBusyNodesOrLoss(new RandomPicker(new SeededRandom(`busy ${seed}`)), generateIdleLeasePlan(seed));
}

export function generateIdleLeasePlan(seed: string): LeaseTestPlan {
  const random = new SeededRandom(`leases ${seed}`);
  const shape = new RandomPicker(random.fork("shape"));
  const servers = shape.pickOneOf([3, 3, 3, 5]);
  const nodes = shape.integerBetween(2, 4);
  const isScenario = shape.trueWithProbability(SCRIPTED_SCENARIO_PROBABILITY);
  const areClocksSound = isScenario || shape.trueWithProbability(0.8);
  const restAtMs = shape.integerBetween(4_000, 12_000);
  const common = { servers, nodes, restAtMs };
  const actions = isScenario
    ? generateScriptedScenario(new RandomPicker(random.fork("story")), common)
    : generateOperationsAndFaults(random, shape, common, areClocksSound);
  return {
    format: 1,
    workload: LEASES_WORKLOAD,
    ...{ seed, servers, nodes, areClocksSound, restAtMs, settings: LEASE_SETTINGS },
    delayMs: [0.1, shape.pickOneOf(isScenario ? [1, 5] : [1, 5, 20, 40])],
    operations: actions.operations.sort((left, right) => left.atMs - right.atMs),
    faults: actions.faults,
  };
}

function generateOperationsAndFaults(
  random: Random,
  shape: RandomPicker,
  common: ClusterSizeAndDuration,
  areClocksSound: boolean,
): OperationsAndFaults {
  const picker = new RandomPicker(random.fork("faults"));
  const kinds = FAULT_KINDS.filter(() => shape.trueWithProbability(0.45));
  const faults = Array.from({ length: shape.integerBetween(0, 14) }, () =>
    generateFault(picker, kinds, common, areClocksSound),
  );
  const losses = shape.trueWithProbability(0.5)
    ? generateDataLossFaults(new RandomPicker(random.fork("losses")), common)
    : [];
  const names = LEASE_NAMES.slice(0, shape.integerBetween(1, LEASE_NAMES.length));
  const race = generateAcquireDuringDataLoss(new RandomPicker(random.fork("race")), losses, names, common);
  const slow = areClocksSound
    ? []
    : generateSlowClockScenario(new RandomPicker(random.fork("clock")), names, common);
  const operations = generateOperations(new RandomPicker(random.fork("operations")), common, names, [10, 60]);
  return {
    operations: [...operations, ...race.operations, ...slow.filter(isOperation)],
    faults: [...faults.flat(), ...losses, ...race.faults, ...slow.filter(isFault)],
  };
}

function generateScriptedScenario(picker: RandomPicker, common: ClusterSizeAndDuration): OperationsAndFaults {
  const { faults, operations } = picker.pickOneOf(LEASE_SCENARIOS)(picker, common, LEASE_SETTINGS);
  const otherFaults = Array.from({ length: picker.integerBetween(0, 2) }, () =>
    generateFault(picker, FAULT_KINDS, common, true),
  );
  return {
    operations: [...operations, ...generateOperations(picker, common, LEASE_NAMES, [0, 5])],
    faults: [...faults, ...otherFaults.flat()],
  };
}

const FAULT_KINDS = [
  ...["cut", "mute", "late", "slow", "break", "pause", "crash", "suspend", "deaf"],
  ...["serverPause", "serverStep", "step", "drift", "isolate", "fade"],
] as const;

function generateOperations(
  picker: RandomPicker,
  { nodes, restAtMs }: ClusterSizeAndDuration,
  names: readonly string[],
  [least, most]: readonly [number, number],
): LeaseOperation[] {
  return Array.from({ length: picker.integerBetween(least, most) }, (): LeaseOperation => {
    const common = {
      atMs: picker.integerBetween(0, restAtMs),
      node: picker.integerBetween(0, nodes - 1),
      name: picker.pickOneOf(names),
      timeoutMs: picker.integerBetween(50, 3_000),
    };
    if (picker.trueWithProbability(0.4)) return { ...common, kind: "lookup" };
    const holdMs = picker.trueWithProbability(0.3) ? 100_000 : picker.integerBetween(1, 2_000);
    return { ...common, kind: "acquire", wait: picker.trueWithProbability(0.5), holdMs };
  });
}

function generateFault(
  picker: RandomPicker,
  kinds: readonly (typeof FAULT_KINDS)[number][],
  { nodes, restAtMs, servers }: ClusterSizeAndDuration,
  areClocksSound: boolean,
): LeaseFault[] {
  if (kinds.length === 0) return [];
  const { clockRateBound: bound, serverStepMs, ttlMs } = LEASE_SETTINGS;
  const kind = picker.pickOneOf(kinds);
  const node = picker.integerBetween(0, nodes - 1);
  const other = picker.integerBetween(0, nodes - 1);
  const server = picker.integerBetween(0, servers - 1);
  const at = {
    atMs: picker.integerBetween(0, restAtMs),
    forMs: picker.integerBetween(10, picker.pickOneOf([200, 1_500, 4_000])),
  };
  switch (kind) {
    case "cut":
    case "mute":
    case "late":
    case "break":
      return [{ kind, ...at, node, server }];
    case "slow":
      return [{ kind, ...at, node, server, byMs: picker.integerBetween(5, 150) }];
    case "pause":
    case "crash":
    case "suspend":
      return [{ kind, ...at, node }];
    case "deaf":
      return [{ kind, ...at, node, other }];
    case "serverPause":
      return [{ kind, ...at, server }];
    case "isolate":
      return Array.from(
        { length: servers },
        (_, index): LeaseFault => ({ kind: "cut", ...at, node, server: index }),
      );
    // The node's links to all servers first become slow, and are then cut.
    case "fade": {
      const goneMs = at.atMs + picker.integerBetween(300, 900);
      return Array.from({ length: servers }, (_, index): LeaseFault[] => [
        {
          kind: "slow",
          atMs: at.atMs,
          forMs: 2_500,
          node,
          server: index,
          byMs: picker.integerBetween(80, 200),
        },
        { kind: "cut", atMs: goneMs, forMs: 1_600, node, server: index },
      ]).flat();
    }
    case "step":
      return [{ kind, ...at, node, byMs: picker.integerBetween(-5_000, 5_000) }];
    case "serverStep": {
      // Step the clock forward within the tolerance, forward far enough to be detected, or backward by any amount.
      const byMs = picker.pickOneOf([
        picker.integerBetween(1, serverStepMs),
        picker.integerBetween(ttlMs / 2 + 1, 3 * ttlMs),
        -picker.integerBetween(1, 3 * ttlMs),
      ]);
      return [{ kind, ...at, server, byMs }];
    }
    case "drift": {
      const most = areClocksSound ? bound / 2 : 0.6;
      return [{ kind, ...at, forMs: 100_000, node, rate: 1 + (2 * picker.nextFloat() - 1) * most }];
    }
  }
}

/** Generates server restarts and wipes, hitting at most a minority of the servers per guard period. */
function generateDataLossFaults(
  picker: RandomPicker,
  { restAtMs, servers }: ClusterSizeAndDuration,
): LeaseFault[] {
  const losses: LeaseFault[] = [];
  const minority = (servers - 1) / 2;
  for (
    let atMs = picker.integerBetween(0, 2_000);
    atMs < restAtMs;
    atMs += MIN_MS_BETWEEN_DATA_LOSSES + picker.integerBetween(0, 1_500)
  ) {
    const first = picker.integerBetween(0, servers - 1);
    for (let index = 0; index < picker.integerBetween(1, minority); index += 1) {
      const data = picker.pickOneOf(["kept", "older", "lost", "wiped"] as const);
      losses.push({ kind: "restart", atMs, forMs: 0, server: (first + index) % servers, data });
    }
  }
  return losses;
}

/** Partitions a lease holder whose clock is far too slow, while another node waits for its name. */
function generateSlowClockScenario(
  picker: RandomPicker,
  names: readonly string[],
  { restAtMs, servers }: ClusterSizeAndDuration,
): readonly (LeaseOperation | LeaseFault)[] {
  const atMs = picker.integerBetween(600, restAtMs);
  const common = { name: picker.pickOneOf(names), timeoutMs: 3_000, wait: true } as const;
  return [
    { kind: "drift", atMs: 0, forMs: 100_000, node: 0, rate: 0.4 + picker.nextFloat() * 0.4 },
    { kind: "acquire", ...common, atMs: atMs - 500, node: 0, holdMs: 100_000 },
    { kind: "acquire", ...common, atMs, node: 1, holdMs: 2_000 },
    ...Array.from(
      { length: servers },
      (_, server) => ({ kind: "cut", atMs, forMs: 3_000, node: 0, server }) as const,
    ),
  ];
}

function isOperation(each: LeaseOperation | LeaseFault): each is LeaseOperation {
  return "timeoutMs" in each;
}

function isFault(each: LeaseOperation | LeaseFault): each is LeaseFault {
  return !isOperation(each);
}

/**
 * Acquires a name just before one server loses its data, while a second server receives the request late and is later
 * unreachable. Random plans rarely hit this race, and it is what tests that fencing tokens survive data loss.
 */
function generateAcquireDuringDataLoss(
  picker: RandomPicker,
  losses: readonly LeaseFault[],
  names: readonly string[],
  { nodes, servers }: ClusterSizeAndDuration,
): OperationsAndFaults {
  const operations: LeaseOperation[] = [];
  const faults: LeaseFault[] = [];
  for (const loss of losses) {
    if (!("server" in loss) || picker.trueWithProbability(0.4)) continue;
    const { atMs } = loss;
    const node = picker.integerBetween(0, nodes - 1);
    const name = picker.pickOneOf(names);
    const server = (loss.server + picker.integerBetween(1, servers - 1)) % servers;
    const slowMs = picker.integerBetween(20, 150);
    const beganMs = Math.max(0, atMs - picker.integerBetween(1, slowMs));
    faults.push({
      kind: "slow",
      atMs: Math.max(0, beganMs - 5),
      forMs: slowMs * 2,
      node,
      server,
      byMs: slowMs,
    });
    // Cut off the other servers at first, so that only these two servers store the token.
    for (let third = 0; third < servers; third += 1) {
      if (third === server || third === loss.server || picker.trueWithProbability(0.3)) continue;
      faults.push({
        kind: "cut",
        atMs: Math.max(0, beganMs - 20),
        forMs: picker.integerBetween(100, 1_500),
        node,
        server: third,
      });
    }
    const common = { node, name, timeoutMs: 1_000, wait: false } as const;
    operations.push({ kind: "acquire", ...common, atMs: beganMs, holdMs: picker.integerBetween(50, 900) });
    const laterMs = atMs + LEASE_SETTINGS.ttlMs + picker.integerBetween(50, 600);
    for (let other = 0; other < nodes; other += 1) {
      faults.push({ kind: "cut", atMs: laterMs, forMs: 700, node: other, server });
    }
    const next = picker.integerBetween(0, nodes - 1);
    operations.push({
      kind: "acquire",
      ...common,
      node: next,
      atMs: laterMs + picker.integerBetween(20, 500),
      holdMs: 50,
    });
  }
  return { operations, faults };
}
