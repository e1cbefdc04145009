import type { PlannedOperation, TestPlan } from "./plan.ts";
import type { PlannedFault } from "./plan-faults.ts";
import type { RandomPicker } from "./random-picker.ts";

type ClusterSizeAndDuration = Pick<TestPlan, "nodes" | "processes" | "restAtMs">;

/** With a longer delay, a new node might find no peer in time and start alone. */
const MAX_LINK_DELAY_MS = 90;

/** How long clashes are still being resolved after a partition heals. */
const NAME_CONFLICT_RESOLUTION_TIME_MS = 800;

/**
 * Generates a long partition in which each side registers the same names, which random operations rarely do. Half of
 * these get more faults just after the partition heals, to disturb the resolution of the clashes.
 */
export function generateSplitBrain(
  picker: RandomPicker,
  shape: ClusterSizeAndDuration,
  probability = 1,
): { readonly operations: PlannedOperation[]; readonly faults: PlannedFault[] } {
  if (probability < 1 && !picker.trueWithProbability(probability)) return { operations: [], faults: [] };
  const { nodes, restAtMs } = shape;
  const count = picker.trueWithProbability(0.6) || nodes < 3 ? 2 : 3;
  const sides: number[][] = Array.from({ length: count }, () => []);
  const turn = picker.integerBetween(0, nodes - 1);
  for (let index = 0; index < nodes + 3; index += 1) {
    // The first nodes go to one side each, so that no side is empty. The others are assigned at random.
    const side = index < count ? index : picker.integerBetween(0, count - 1);
    (sides[side] ?? []).push(index < nodes ? (index + turn) % nodes : index);
  }
  const atMs = picker.integerBetween(600, 2_500);
  const healedAtMs = Math.min(restAtMs - 2_500, atMs + picker.integerBetween(5_500, 12_000));
  // The partition would be too short for both sides to register a name.
  if (healedAtMs < atMs + 200) return { operations: [], faults: [] };
  const cut: PlannedFault = {
    kind: "cut",
    atMs,
    forMs: healedAtMs - atMs,
    sides,
    blackHole: picker.trueWithProbability(0.4),
  };
  const names = ["x", "y", "z", "w"].slice(0, picker.integerBetween(1, 4));
  const operations = names.flatMap((name) => {
    const claims = sides.map((side) =>
      generateNameRegistration(picker, shape, name, side, [atMs + 50, healedAtMs - 50]),
    );
    // Sometimes all sides register at the same time, so that the timestamps tie.
    return picker.trueWithProbability(0.3)
      ? claims.map((claim) => ({ ...claim, atMs: claims[0]?.atMs ?? atMs }))
      : claims;
  });
  const faults = picker.trueWithProbability(0.5)
    ? [cut, ...generateFaultsAfterPartition(picker, shape, healedAtMs)]
    : [cut];
  return { operations, faults };
}

function generateNameRegistration(
  picker: RandomPicker,
  { nodes, processes }: ClusterSizeAndDuration,
  name: string,
  side: readonly number[],
  within: readonly [number, number],
): PlannedOperation {
  const there = side.filter((nodeIndex) => nodeIndex < nodes);
  const node = picker.pickOneOf(there);
  const owner = picker.trueWithProbability(0.7) ? node : picker.pickOneOf(there);
  const process = picker.integerBetween(0, processes - 1);
  return { kind: "register", atMs: picker.integerBetween(...within), node, name, owner, process };
}

/** Generates faults that hit nodes while they resolve clashes after a partition. */
function generateFaultsAfterPartition(
  picker: RandomPicker,
  shape: ClusterSizeAndDuration,
  healedAtMs: number,
): PlannedFault[] {
  return Array.from({ length: picker.integerBetween(1, 3) }, () =>
    generateFaultAfterPartition(picker, shape, healedAtMs),
  );
}

function generateFaultAfterPartition(
  picker: RandomPicker,
  { nodes, restAtMs }: ClusterSizeAndDuration,
  healedAtMs: number,
): PlannedFault {
  const atMs = healedAtMs + picker.integerBetween(0, NAME_CONFLICT_RESOLUTION_TIME_MS);
  const node = picker.integerBetween(0, nodes - 1);
  const forMs = Math.min(restAtMs - atMs, picker.integerBetween(200, 4_000));
  const link = { from: node, to: (node + 1) % nodes };
  switch (picker.pickOneOf(["crash", "pause", "deaf", "disconnect", "clog"] as const)) {
    case "crash":
      return { kind: "crash", atMs, node };
    case "pause":
      return { kind: "pause", atMs, forMs, node };
    case "deaf":
      return { kind: "deaf", atMs, forMs, ...link };
    case "clog":
      return { kind: "clog", atMs, forMs, ...link, byMs: picker.integerBetween(50, 1_000) };
    case "disconnect":
      return {
        kind: "disconnect",
        atMs,
        forMs,
        node,
        noticeMs: picker.trueWithProbability(0.5) ? 0 : picker.integerBetween(1, 500),
      };
  }
}

/**
 * A node joins or leaves while one link is slow, and two nodes race for the same names. The first node's claim or write
 * is then still in flight when the new arbiter gets the second claim.
 */
export function generateSlowLinkRegistrationRaces(
  picker: RandomPicker,
  moves: readonly PlannedFault[],
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): { readonly operations: PlannedOperation[]; readonly faults: PlannedFault[] } {
  const operations: PlannedOperation[] = [];
  const faults: PlannedFault[] = [];
  for (const [index, move] of moves.entries()) {
    if ((move.kind !== "restart" && move.kind !== "depart") || picker.trueWithProbability(0.3)) continue;
    const from = picker.integerBetween(0, nodes - 1);
    const to = (from + picker.integerBetween(1, nodes - 1)) % nodes;
    const slowAtMs = Math.max(0, move.atMs - picker.integerBetween(30, 60));
    const forMs = Math.min(restAtMs - slowAtMs, picker.integerBetween(150, 500));
    faults.push({
      kind: "clog",
      atMs: slowAtMs,
      forMs,
      from,
      to,
      byMs: picker.integerBetween(30, MAX_LINK_DELAY_MS),
    });
    for (let name = picker.integerBetween(4, 10); name > 0; name -= 1) {
      const other = (from + picker.integerBetween(1, nodes - 1)) % nodes;
      const atMs = Math.min(restAtMs, move.atMs + picker.integerBetween(-25, 40));
      const laterMs = Math.min(restAtMs, atMs + picker.integerBetween(0, 80));
      const process = picker.integerBetween(0, processes - 1);
      const common = { kind: "register", name: `j${index}.${name}`, process } as const;
      operations.push({ ...common, atMs, node: from, owner: from });
      operations.push({ ...common, atMs: laterMs, node: other, owner: other });
    }
  }
  return { operations, faults };
}

/**
 * One node claims names and pauses before it can register them. A second node queues takeovers of them and crashes. The
 * arbiter must not keep the names reserved for the crashed node.
 */
export function generateCrashDuringNameTakeover(
  picker: RandomPicker,
  { nodes, processes, restAtMs, slowestMs }: ClusterSizeAndDuration & { readonly slowestMs: number },
): { readonly operations: PlannedOperation[]; readonly faults: PlannedFault[] } {
  if (nodes < 3 || !picker.trueWithProbability(0.1)) return { operations: [], faults: [] };
  const first = picker.integerBetween(0, nodes - 1);
  const second = (first + picker.integerBetween(1, nodes - 1)) % nodes;
  const atMs = picker.integerBetween(600, restAtMs - 6_000);
  const operations = Array.from({ length: picker.integerBetween(3, 8) }, (_, index): PlannedOperation[] => {
    const common = { name: `w${index}`, process: picker.integerBetween(0, processes - 1) } as const;
    const laterMs = atMs + picker.integerBetween(slowestMs, slowestMs + 300);
    return [
      { kind: "register", atMs, node: first, owner: first, ...common },
      { kind: "takeover", atMs: laterMs, node: second, owner: second, ...common },
    ];
  }).flat();
  const pausedAtMs = atMs + picker.nextFloat() * slowestMs;
  return {
    operations,
    faults: [
      { kind: "pause", atMs: pausedAtMs, forMs: picker.integerBetween(3_000, 6_000), node: first },
      { kind: "crash", atMs: atMs + slowestMs + picker.integerBetween(300, 900), node: second },
    ],
  };
}

/**
 * A node registers a name on another node, loses the reply, and rolls the registration back after reconnecting.
 * Meanwhile a second caller has made the same registration and relies on it.
 */
export function generateLostReply(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): { readonly operations: PlannedOperation[]; readonly faults: PlannedFault[] } {
  if (!picker.trueWithProbability(0.1)) return { operations: [], faults: [] };
  const owner = picker.integerBetween(0, nodes - 1);
  const node = (owner + picker.integerBetween(1, nodes - 1)) % nodes;
  const atMs = picker.integerBetween(600, restAtMs - 11_000);
  const operations = Array.from({ length: picker.integerBetween(1, 3) }, (_, index): PlannedOperation[] => {
    const common = {
      kind: "register",
      name: `u${index}`,
      owner,
      process: picker.integerBetween(0, processes - 1),
    } as const;
    return [
      { ...common, atMs: atMs + 20, node },
      { ...common, atMs: atMs + picker.integerBetween(500, 5_000), node: owner },
    ];
  }).flat();
  return {
    operations,
    faults: [{ kind: "deaf", atMs, forMs: picker.integerBetween(8_500, 10_500), from: owner, to: node }],
  };
}

/**
 * A link briefly drops messages just as its sender registers a name, and the receiver then registers the same name.
 * This must not cause a clash. These plans have no other disruptive faults.
 */
export function generateBriefMessageLosses(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): { readonly operations: PlannedOperation[]; readonly faults: PlannedFault[] } | undefined {
  if (!picker.trueWithProbability(0.15)) return undefined;
  const briefLosses = Array.from({ length: picker.integerBetween(1, 2) }, (_, index) => {
    const from = picker.integerBetween(0, nodes - 1);
    const to = (from + picker.integerBetween(1, nodes - 1)) % nodes;
    const atMs = picker.integerBetween(1_000, restAtMs - 3_000);
    const forMs = picker.integerBetween(50, 1_000);
    const operations = Array.from({ length: picker.integerBetween(1, 4) }, (_, name): PlannedOperation[] => {
      const claim = (owner: number, laterMs: number): PlannedOperation => ({
        kind: "register",
        atMs: atMs + laterMs,
        node: owner,
        name: `h${index}.${name}`,
        owner,
        process: picker.integerBetween(0, processes - 1),
      });
      return [claim(from, picker.integerBetween(0, 30)), claim(to, picker.integerBetween(30, forMs))];
    });
    return { operations: operations.flat(), fault: { kind: "deaf", atMs, forMs, from, to } as const };
  });
  return {
    operations: briefLosses.flatMap(({ operations }) => operations),
    faults: briefLosses.map(({ fault }) => fault),
  };
}

/** The longest total message loss that neither gets a node declared down nor makes an arbiter time out. */
export const MAX_HARMLESS_OUTAGE_MS = 2_000;

/**
 * A node is granted names, but its broadcast of the registrations is lost. Other nodes then request the same names,
 * while neither they nor the arbiter know of the holder.
 */
export function generateLostRegistrations(
  picker: RandomPicker,
  briefLosses: readonly PlannedFault[],
  { nodes, processes, restAtMs, slowestMs }: ClusterSizeAndDuration & { readonly slowestMs: number },
): { readonly operations: PlannedOperation[]; readonly faults: PlannedFault[] } {
  const lostMs = briefLosses.reduce((sum, fault) => sum + (fault.kind === "deaf" ? fault.forMs : 0), 0);
  const forMs = Math.min(200, Math.floor((MAX_HARMLESS_OUTAGE_MS - lostMs) / (nodes - 1)));
  if (briefLosses.length === 0 || nodes < 3 || forMs < 50) return { operations: [], faults: [] };
  const from = picker.integerBetween(0, nodes - 1);
  const others = Array.from({ length: nodes - 1 }, (_, index) => (from + index + 1) % nodes);
  const atMs = picker.integerBetween(1_000, restAtMs - 3_000);
  const operations = Array.from({ length: picker.integerBetween(4, 8) }, (_, name): PlannedOperation[] => {
    const claim = (owner: number, claimedAtMs: number): PlannedOperation => ({
      ...{ kind: "register", atMs: claimedAtMs, node: owner, name: `n${name}`, owner },
      process: picker.integerBetween(0, processes - 1),
    });
    const asked = claim(from, atMs - picker.integerBetween(0, slowestMs));
    return [asked, claim(picker.pickOneOf(others), atMs + forMs + picker.integerBetween(0, 100))];
  });
  return {
    operations: operations.flat(),
    faults: others.map((to) => ({ kind: "deaf", atMs, forMs, from, to })),
  };
}

/** A node sends a large snapshot to a new node in many frames, and some frames in the middle are lost. */
export function generateLostSnapshotFrames(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): { readonly operations: PlannedOperation[]; readonly faults: PlannedFault[] } {
  if (restAtMs < 6_000 || !picker.trueWithProbability(0.2)) return { operations: [], faults: [] };
  const from = picker.integerBetween(0, nodes - 1);
  const newcomer = nodes + picker.integerBetween(0, 2);
  const atMs = picker.integerBetween(1_000, restAtMs - 3_000);
  const forMs = picker.integerBetween(300, 2_500);
  const share = picker.pickOneOf([0.1, 0.3, 0.5]);
  const process = picker.integerBetween(0, processes - 1);
  return {
    operations: [
      { kind: "crowd", atMs: atMs - 400, node: from, process, groups: picker.integerBetween(5, 30) },
    ],
    faults: [
      { kind: "restart", atMs, node: newcomer },
      { kind: "deaf", atMs, forMs, from, to: newcomer, share },
    ],
  };
}

/**
 * All processes of one node take over the same name at once. The requests queue up, and every third may time out after
 * `patienceMs`.
 */
export function generateConcurrentNameTakeovers(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): PlannedOperation[] {
  if (processes < 2 || picker.trueWithProbability(0.4)) return [];
  const atMs = picker.integerBetween(600, restAtMs - 200);
  const node = picker.integerBetween(0, nodes - 1);
  return Array.from({ length: processes }, (_, process) => {
    return { kind: "takeover", atMs, node, name: "queue", owner: node, process };
  });
}

/**
 * Creates so many groups that a snapshot needs several messages. Used rarely, because such a plan costs as much as ten
 * others.
 */
export function generateManyGroups(
  picker: RandomPicker,
  { nodes, restAtMs }: ClusterSizeAndDuration,
): PlannedOperation[] {
  if (!picker.trueWithProbability(0.01)) return [];
  const atMs = picker.integerBetween(400, Math.floor(restAtMs / 2));
  return [
    {
      kind: "crowd",
      atMs,
      node: picker.integerBetween(0, nodes - 1),
      process: 0,
      groups: picker.integerBetween(1_050, 2_100),
    },
  ];
}

/**
 * Adds variants to group operations: several processes or duplicates in one call, a rejoin without metadata, and
 * metadata updates.
 */
export function randomizeGroupOperations(
  picker: RandomPicker,
  operations: readonly PlannedOperation[],
  { processes, restAtMs }: ClusterSizeAndDuration,
): PlannedOperation[] {
  return operations.flatMap((operation): PlannedOperation[] => {
    if (operation.kind !== "join" && operation.kind !== "leave") return [operation];
    const several = picker.trueWithProbability(0.35)
      ? Array.from({ length: picker.integerBetween(1, 2) }, () => picker.integerBetween(0, processes - 1))
      : undefined;
    const omitsMeta = picker.trueWithProbability(0.3);
    const isUpdated = picker.trueWithProbability(0.4);
    const laterMs = operation.atMs + picker.integerBetween(1, 2_000);
    const meta = picker.integerBetween(4, 9);
    const varied: PlannedOperation =
      operation.kind === "leave" || !omitsMeta
        ? { ...operation, with: several }
        : { ...operation, with: several, meta: undefined };
    if (operation.kind === "leave" || !isUpdated || laterMs > restAtMs) return [varied];
    const { node, group, process } = operation;
    return [varied, { kind: "updateMember", atMs: laterMs, node, group, process, meta }];
  });
}

/**
 * Adds variants to monitors: targets that have already exited, cancelled node monitors, and cancellations that get
 * lost.
 */
export function randomizeMonitorOperations(
  picker: RandomPicker,
  operations: readonly PlannedOperation[],
  faults: readonly PlannedFault[],
): PlannedOperation[] {
  const lost = faults.filter((fault) => fault.kind === "deaf" || fault.kind === "disconnect");
  return operations.map((operation): PlannedOperation => {
    if (operation.kind === "monitor") {
      const varied = { ...operation, former: picker.trueWithProbability(0.25) };
      const fault = lost.find(({ atMs }) => atMs > operation.atMs);
      return fault === undefined || picker.trueWithProbability(0.3)
        ? varied
        : { ...varied, ...cancelMonitorDuringMessageLoss(picker, varied, fault) };
    }
    if (operation.kind !== "monitorNode" || picker.trueWithProbability(0.5)) return operation;
    return { ...operation, forMs: picker.integerBetween(1, 5_000) };
  });
}

/** Times a monitor's cancellation so that the fault drops its message. */
function cancelMonitorDuringMessageLoss(
  picker: RandomPicker,
  { atMs, owner }: { readonly atMs: number; readonly owner: number },
  fault: Extract<PlannedFault, { kind: "deaf" | "disconnect" }>,
) {
  const forMs = fault.atMs - atMs + picker.integerBetween(1, Math.max(1, fault.forMs - 1));
  return fault.kind === "deaf"
    ? { forMs, node: fault.from, owner: fault.to }
    : { forMs, node: fault.node, owner };
}

/** All nodes join one group that is too large to be stored as a plain list. Some members then leave one by one. */
export function generateLargeGroup(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): PlannedOperation[] {
  const group = "all";
  const isLarge = nodes * processes > 8;
  if (!isLarge || !picker.trueWithProbability(0.35)) return [];
  const fromMs = picker.integerBetween(350, restAtMs - 1_000);
  const allProcesses = Array.from({ length: processes }, (_, process) => process);
  const joins = Array.from({ length: nodes }, (_, node): PlannedOperation => {
    const atMs = fromMs + picker.integerBetween(0, 400);
    return {
      kind: "join",
      atMs,
      node,
      group,
      process: picker.integerBetween(0, processes - 1),
      with: allProcesses,
    };
  });
  const leaves = Array.from({ length: picker.integerBetween(2, 2 * nodes) }, (): PlannedOperation => {
    const atMs = fromMs + picker.integerBetween(400, 1_000);
    const node = picker.integerBetween(0, nodes - 1);
    return { kind: "leave", atMs, node, group, process: picker.integerBetween(0, processes - 1) };
  });
  return [...joins, ...leaves];
}
