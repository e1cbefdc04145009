import { SeededRandom } from "../../../src/kernel/random.ts";
import { CONFLICT_RESOLVER_BEHAVIOURS, type PlannedOperation, type TestPlan } from "./plan.ts";
import type { PlannedFault } from "./plan-faults.ts";
import { RandomPicker } from "./random-picker.ts";
import {
  generateBriefMessageLosses,
  generateConcurrentNameTakeovers,
  generateCrashDuringNameTakeover,
  generateLargeGroup,
  generateLostRegistrations,
  generateLostReply,
  generateLostSnapshotFrames,
  generateManyGroups,
  generateSlowLinkRegistrationRaces,
  generateSplitBrain,
  randomizeGroupOperations,
  randomizeMonitorOperations,
} from "./scenarios.ts";

/** The fault kinds that any plan may get. Only dedicated scenarios generate the others. */
type FaultKind = Exclude<PlannedFault["kind"], "busy" | "narrow" | "successor" | "stall" | "break">;

/** Faults that lose no messages and get no live node declared down, so they never cause a name clash. */
export const FAULTS_WITHOUT_MESSAGE_LOSS: readonly FaultKind[] = [
  "depart",
  "restart",
  "clog",
  "drift",
  "step",
];

const DISRUPTIVE_FAULTS: readonly FaultKind[] = [
  "cut",
  "deaf",
  "disconnect",
  "busRestart",
  "slowConsumer",
  "pause",
  "crash",
];

/** Fault durations: long enough for a node to be declared down, or too short for that. */
const LONG_FAULT_RANGE_MS = [9_000, 12_000] as const;
const SHORT_FAULT_RANGE_MS = [50, 3_000] as const;

/** A resolver delay that exceeds the resolver timeout even with the worst clock drift. */
const SLOW_RESOLVER_DELAYS_MS = [6_000, 9_000] as const;

type FaultGenerator = (
  picker: RandomPicker,
  shape: Pick<TestPlan, "nodes" | "processes" | "restAtMs">,
) => readonly PlannedFault[] | undefined;

/**
 * Generates a plan from a seed. Each part has its own random stream, so adding a kind of operation does not change the
 * faults.
 *
 * @param generateReplacementFaults generates, for a few plans, faults that replace all the usual ones
 */
export function generateClusterTestPlan(seed: string, generateReplacementFaults?: FaultGenerator): TestPlan {
  const random = new SeededRandom(seed);
  const shape = new RandomPicker(random.fork("shape"));
  const { common, kinds, isLossless, slowest } = pickSimulationSettings(seed, shape);
  const { nodes, restAtMs } = common;
  const picker = (part: string): RandomPicker => new RandomPicker(random.fork(part));
  const timed = { ...common, slowestMs: slowest };
  const workload = { ...common, hasManyOperations: isLossless };
  const briefLosses = isLossless ? undefined : generateBriefMessageLosses(picker("hiccups"), common);
  const succession =
    isLossless || briefLosses !== undefined
      ? undefined
      : generateReplacementFaults?.(picker("succession"), common);
  const faults =
    briefLosses?.faults ?? succession ?? generateFaults(picker("faults"), kinds, isLossless, nodes, restAtMs);
  const operations = randomizeMonitorOperations(
    picker("watches"),
    generateOperations(picker("operations"), workload),
    faults,
  );
  const isDisruptive = !isLossless && briefLosses === undefined && succession === undefined;
  const gaps = generateLostSnapshotFrames(picker("gaps"), common);
  const scenarios = [
    ...(isDisruptive
      ? [
          generateSplitBrain(picker("split"), common, 0.4),
          generateCrashDuringNameTakeover(picker("waiters"), timed),
        ]
      : []),
    ...(isDisruptive ? [generateLostReply(picker("unanswered"), common), gaps] : []),
    ...(isLossless ? [generateSlowLinkRegistrationRaces(picker("jams"), faults, common)] : []),
    ...(briefLosses === undefined
      ? []
      : [generateLostRegistrations(picker("unread"), briefLosses.faults, timed)]),
  ];
  const timeouts = picker("patience");
  const lateResolver = picker("lateness");
  const servers = picker("bus servers");
  return {
    ...common,
    ...pickReplicationLogSizes(picker("log sizes")),
    ...(servers.trueWithProbability(0.4) ? { busServers: servers.integerBetween(2, 3) } : {}),
    // One message per frame. Otherwise all parts of a snapshot would be lost together.
    ...(isDisruptive && gaps.faults.length > 0 ? { frameMessages: 1 } : {}),
    ...(timeouts.trueWithProbability(0.3) ? { patienceMs: timeouts.pickOneOf([3, 40, 300, 2_000]) } : {}),
    delayMs: [0.1, slowest],
    turnMs: [...common.turnMs],
    resolverMs: lateResolver.trueWithProbability(0.1) ? [...SLOW_RESOLVER_DELAYS_MS] : [...common.resolverMs],
    operations: [
      ...randomizeGroupOperations(picker("members"), operations, common),
      ...generateLargeGroup(picker("assembly"), common),
      ...scenarios.flatMap((scenario) => scenario.operations),
      ...generateConcurrentNameTakeovers(picker("queue"), common),
      ...generateManyGroups(picker("crowd"), common),
      ...generateUnregisterRace(picker("disputes"), nodes, common.processes, restAtMs),
      ...(briefLosses?.operations ?? []),
      ...generateRegistrationRaces(picker("bursts"), faults, timed),
      ...generateSendOperations(picker("messages"), workload),
    ].sort(compareByTime),
    faults: [
      ...faults,
      ...scenarios.flatMap((scenario) => scenario.faults),
      ...generateDuplicateDeliveryFaults(picker("repeats"), nodes, restAtMs),
    ].sort(compareByTime),
  };
}

/** Picks the cluster size, the timing and the kinds of fault that a plan uses. */
function pickSimulationSettings(seed: string, shape: RandomPicker) {
  const swarm = shape.nextFloat();
  const isLossless = swarm < 0.3;
  const hasAllFaults = swarm > 0.8;
  const kinds = [...FAULTS_WITHOUT_MESSAGE_LOSS, ...(isLossless ? [] : DISRUPTIVE_FAULTS)].filter(
    () => hasAllFaults || shape.trueWithProbability(0.5),
  );
  const nodes = shape.integerBetween(2, 5);
  const restAtMs = isLossless ? shape.integerBetween(1_500, 4_000) : shape.integerBetween(12_000, 20_000);
  const slowest = shape.pickOneOf([2, 10, 50]);
  const common = {
    format: 1,
    seed,
    nodes,
    processes: shape.integerBetween(1, 3),
    delayMs: [0.1, slowest],
    turnMs: [0, shape.pickOneOf([0, 1, 5])],
    probeEveryMs: isLossless ? 250 : shape.pickOneOf([100, 250, 500]),
    resolver: shape.trueWithProbability(0.3) ? "oldest" : shape.pickOneOf(CONFLICT_RESOLVER_BEHAVIOURS),
    resolverMs: [0, shape.pickOneOf([1, 100, 2_000])],
    restAtMs,
  } as const;
  return { common, kinds, isLossless, slowest };
}

function pickReplicationLogSizes(picker: RandomPicker): Pick<TestPlan, "logSizes"> {
  if (!picker.trueWithProbability(0.5)) return {};
  return {
    logSizes: {
      tailOperations: picker.pickOneOf([1, 4, 20]),
      operationsPerMessage: picker.pickOneOf([1, 3, 10]),
    },
  };
}

export function compareByTime(left: { readonly atMs: number }, right: { readonly atMs: number }): number {
  return left.atMs - right.atMs;
}

function generateFaults(
  picker: RandomPicker,
  kinds: readonly FaultKind[],
  isLossless: boolean,
  nodes: number,
  restAtMs: number,
): PlannedFault[] {
  if (kinds.length === 0) return [];
  const count = picker.integerBetween(1, isLossless ? 8 : 6);
  return Array.from({ length: count }, () =>
    generateFault(picker, picker.pickOneOf(kinds), isLossless, nodes, restAtMs),
  ).flat();
}

function generateFault(
  picker: RandomPicker,
  kind: FaultKind,
  isLossless: boolean,
  nodes: number,
  restAtMs: number,
): PlannedFault[] {
  const node = picker.integerBetween(0, nodes - 1);
  const other = (node + picker.integerBetween(1, nodes - 1)) % nodes;
  const atMs = picker.integerBetween(400, restAtMs - 200);
  const most = restAtMs - atMs;
  const pickDuration = (range: readonly [number, number]): number =>
    Math.min(most, picker.randomMsInRange(range));
  const pickAnyDuration = (): number =>
    pickDuration(picker.trueWithProbability(0.5) ? LONG_FAULT_RANGE_MS : SHORT_FAULT_RANGE_MS);
  switch (kind) {
    case "cut":
      return [
        {
          kind,
          atMs,
          forMs: pickAnyDuration(),
          sides: pickPartitionSides(picker, nodes),
          blackHole: picker.trueWithProbability(0.4),
        },
      ];
    case "deaf":
      return [{ kind, atMs, forMs: pickAnyDuration(), from: node, to: other }];
    case "clog": {
      const forMs = pickDuration([100, 2_000]);
      const byMs = picker.integerBetween(5, isLossless ? 200 : 1_000);
      return [{ kind, atMs, forMs, from: node, to: other, byMs }];
    }
    case "disconnect":
      return [
        {
          kind,
          atMs,
          forMs: pickAnyDuration(),
          node,
          noticeMs: picker.trueWithProbability(0.5) ? 0 : picker.integerBetween(1, 2_000),
        },
      ];
    case "busRestart":
      return [{ kind, atMs, forMs: pickDuration([50, 6_000]), spreadMs: picker.integerBetween(0, 500) }];
    case "slowConsumer":
      return [{ kind, atMs, node, forMs: pickDuration([10, 400]) }];
    case "pause":
      return [{ kind, atMs, forMs: pickAnyDuration(), node }];
    case "crash":
    case "depart":
      return generateNodeExitFaults(picker, { kind, atMs, node }, restAtMs);
    case "restart":
      return generateNodeStartFaults(picker, isLossless, nodes, restAtMs, atMs, node);
    case "drift":
      return [
        {
          kind,
          atMs,
          forMs: pickDuration([200, 8_000]),
          node,
          rate: 1 + (picker.nextFloat() - 0.5) * (isLossless ? 0.02 : 0.2),
        },
      ];
    case "repeat":
      return [{ kind, atMs, forMs: pickDuration([100, 5_000]), from: node, to: other }];
    case "step":
      return [{ kind, atMs, node, byMs: picker.integerBetween(-30_000, 30_000) }];
  }
}

/** A node crashes or shuts down. Half of the time it restarts later. */
function generateNodeExitFaults(
  picker: RandomPicker,
  exit: Extract<PlannedFault, { kind: "crash" | "depart" }>,
  restAtMs: number,
): PlannedFault[] {
  if (picker.trueWithProbability(0.5)) return [exit];
  const laterMs =
    exit.kind === "crash" ? picker.integerBetween(0, 3_000) : picker.integerBetween(1_200, 2_500);
  return [exit, { kind: "restart", atMs: Math.min(restAtMs, exit.atMs + laterMs), node: exit.node }];
}

/** Starts an additional node. In plans with disruptive faults, it may instead replace a node that is still running. */
function generateNodeStartFaults(
  picker: RandomPicker,
  isLossless: boolean,
  nodes: number,
  restAtMs: number,
  atMs: number,
  node: number,
): PlannedFault[] {
  if (!isLossless && picker.trueWithProbability(0.3)) return [{ kind: "restart", atMs, node }];
  const nodeIndex = nodes + picker.integerBetween(0, 2);
  const start: PlannedFault = { kind: "restart", atMs, node: nodeIndex };
  if (picker.trueWithProbability(0.5)) return [start];
  return [
    start,
    { kind: "depart", atMs: Math.min(restAtMs, atMs + picker.integerBetween(300, 3_000)), node: nodeIndex },
  ];
}

function pickPartitionSides(picker: RandomPicker, nodes: number): number[][] {
  const sides: number[][] = picker.trueWithProbability(0.75) ? [[], []] : [[], [], []];
  for (let nodeIndex = 0; nodeIndex < nodes + 3; nodeIndex += 1)
    (sides[picker.integerBetween(0, sides.length - 1)] ?? []).push(nodeIndex);
  return sides.filter((side) => side.length > 0);
}

interface WorkloadSize {
  readonly nodes: number;
  readonly processes: number;
  readonly restAtMs: number;
  readonly hasManyOperations: boolean;
}

function generateOperations(picker: RandomPicker, workload: WorkloadSize): PlannedOperation[] {
  const count = picker.integerBetween(15, workload.hasManyOperations ? 80 : 60);
  const names = ["x", "y", "z", "w"].slice(0, picker.integerBetween(1, 4));
  const groups = ["g", "h"].slice(0, picker.integerBetween(1, 2));
  return Array.from({ length: count }, () => generateOperation(picker, workload, names, groups));
}

/**
 * Generates competing registrations of one name at the time of a fault: while a node joins or leaves, or just before a
 * reply is lost.
 */
function generateRegistrationRaces(
  picker: RandomPicker,
  faults: readonly PlannedFault[],
  {
    nodes,
    processes,
    restAtMs,
    slowestMs,
  }: Omit<WorkloadSize, "hasManyOperations"> & { readonly slowestMs: number },
): PlannedOperation[] {
  const operations: PlannedOperation[] = [];
  for (const [index, fault] of faults.entries()) {
    if (fault.kind === "drift" || fault.kind === "step" || picker.trueWithProbability(0.4)) continue;
    // Joining or leaving takes a few round trips. Spread the registrations over all of them.
    const isJoinOrLeave = fault.kind === "restart" || fault.kind === "depart";
    const names = isJoinOrLeave ? picker.integerBetween(3, 8) : 1;
    for (let name = 0; name < names; name += 1) {
      const fromMs =
        fault.atMs +
        (isJoinOrLeave ? picker.integerBetween(0, 8 * slowestMs) : picker.integerBetween(-30, 10));
      for (let racer = picker.integerBetween(2, 3); racer > 0; racer -= 1) {
        const node = picker.integerBetween(0, nodes - 1);
        const owner = picker.trueWithProbability(isJoinOrLeave ? 0.9 : 0.5)
          ? node
          : picker.integerBetween(0, nodes - 1);
        const process = picker.integerBetween(0, processes - 1);
        const atMs = Math.min(restAtMs, fromMs + picker.integerBetween(0, slowestMs));
        operations.push({ kind: "register", atMs, node, name: `b${index}.${name}`, owner, process });
      }
    }
  }
  return operations;
}

/** A name moves between two processes of one node while another node unregisters it for the first process. */
function generateUnregisterRace(
  picker: RandomPicker,
  nodes: number,
  processes: number,
  restAtMs: number,
): PlannedOperation[] {
  if (processes < 2 || picker.trueWithProbability(0.7)) return [];
  const owner = picker.integerBetween(0, nodes - 1);
  const node = (owner + picker.integerBetween(1, nodes - 1)) % nodes;
  const name = picker.pickOneOf(["x", "y", "own"]);
  const atMs = picker.integerBetween(350, restAtMs - 600);
  const laterMs = atMs + 500;
  return [
    { kind: "register", atMs, node: owner, name, owner, process: 0 },
    { kind: "takeover", atMs: laterMs + picker.integerBetween(0, 20), node: owner, name, owner, process: 1 },
    {
      kind: "unregister",
      atMs: laterMs + picker.integerBetween(0, 20),
      node,
      name,
      of: { owner, process: 0 },
    },
  ];
}

function generateOperation(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: WorkloadSize,
  names: readonly string[],
  groups: readonly string[],
): PlannedOperation {
  const atMs = picker.integerBetween(350, restAtMs);
  // Include the nodes that join later.
  const node = picker.integerBetween(0, picker.trueWithProbability(0.2) ? nodes + 2 : nodes - 1);
  const owner = picker.integerBetween(0, picker.trueWithProbability(0.2) ? nodes + 2 : nodes - 1);
  const process = picker.integerBetween(0, processes - 1);
  const name = picker.pickOneOf(names);
  const group = picker.pickOneOf(groups);
  const kind = picker.nextFloat();
  if (kind < 0.3)
    return {
      kind: "register",
      atMs,
      node,
      name,
      owner: picker.trueWithProbability(0.7) ? node : owner,
      process,
    };
  if (kind < 0.38) return { kind: "takeover", atMs, node, name, owner, process };
  if (kind < 0.46) return { kind: "transfer", atMs, node, name, owner, process };
  if (kind < 0.52) return { kind: "unregister", atMs, node, name };
  if (kind < 0.56) return { kind: "unregister", atMs, node, name, of: { owner, process } };
  if (kind < 0.62) return { kind: "update", atMs, node, name, meta: picker.integerBetween(0, 9) };
  if (kind < 0.68) return { kind: "exit", atMs, node, process };
  if (kind < 0.8) return { kind: "join", atMs, node, group, process, meta: picker.integerBetween(0, 3) };
  if (kind < 0.88) return { kind: "leave", atMs, node, group, process };
  if (kind < 0.97) {
    return {
      kind: "monitor",
      atMs,
      node,
      owner,
      process,
      forMs: picker.trueWithProbability(0.3) ? picker.integerBetween(1, 5_000) : 0,
    };
  }
  return { kind: "monitorNode", atMs, node, watched: owner };
}

function generateSendOperations(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: WorkloadSize,
): PlannedOperation[] {
  return Array.from({ length: picker.integerBetween(0, 40) }, (): PlannedOperation => {
    const common = {
      atMs: picker.integerBetween(350, restAtMs),
      node: picker.integerBetween(0, nodes - 1),
      process: picker.integerBetween(0, processes - 1),
      times: picker.integerBetween(1, picker.trueWithProbability(0.2) ? 20 : 3),
    };
    const owner = picker.integerBetween(0, nodes - 1);
    const process = picker.integerBetween(0, processes - 1);
    const kind = picker.nextFloat();
    const text = picker.nextFloat();
    if (kind < 0.4) return { ...common, kind: "publish", group: text < 0.5 ? "g" : "h" };
    const how = kind < 0.75 ? "send" : "call";
    return { ...common, kind: "say", how, to: text < 0.7 ? { owner, process } : { name: "x" } };
  });
}

function generateDuplicateDeliveryFaults(
  picker: RandomPicker,
  nodes: number,
  restAtMs: number,
): PlannedFault[] {
  if (!picker.trueWithProbability(0.25)) return [];
  return Array.from({ length: picker.integerBetween(1, 3) }, () =>
    generateFault(picker, "repeat", false, nodes, restAtMs),
  ).flat();
}
