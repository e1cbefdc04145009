import type { Fault, Operation, TestPlan } from "./plan.ts";
import type { RandomPicker } from "./random-picker.ts";

type ClusterSizeAndDuration = Pick<TestPlan, "nodes" | "processes" | "restAtMs">;

/** With a longer delay, a new node might find no peer in time and start alone. */
const MAX_LINK_DELAY_MS = 90;

/** How long clashes are still being resolved after a partition heals. */
const CONFLICT_RESOLUTION_PERIOD_MS = 800;

/**
 * Generates a long partition in which each side registers the same names, which random operations rarely do. Half of
 * these get more faults just after the partition heals, to disturb the resolution of the clashes.
 */
export function generateSplitBrain(
  picker: RandomPicker,
  shape: ClusterSizeAndDuration,
  probability = 1,
): { readonly operations: Operation[]; readonly faults: Fault[] } {
  if (probability < 1 && !picker.withProbability(probability)) return { operations: [], faults: [] };
  const { nodes, restAtMs } = shape;
  const count = picker.withProbability(0.6) || nodes < 3 ? 2 : 3;
  const sides: number[][] = Array.from({ length: count }, () => []);
  const turn = picker.between(0, nodes - 1);
  for (let index = 0; index < nodes + 3; index += 1) {
    // The first nodes go to one side each, so that no side is empty. The others are assigned at random.
    const side = index < count ? index : picker.between(0, count - 1);
    (sides[side] ?? []).push(index < nodes ? (index + turn) % nodes : index);
  }
  const atMs = picker.between(600, 2_500);
  const healedAtMs = Math.min(restAtMs - 2_500, atMs + picker.between(5_500, 12_000));
  // The partition would be too short for both sides to register a name.
  if (healedAtMs < atMs + 200) return { operations: [], faults: [] };
  const cut: Fault = {
    kind: "cut",
    atMs,
    forMs: healedAtMs - atMs,
    sides,
    blackHole: picker.withProbability(0.4),
  };
  const names = ["x", "y", "z", "w"].slice(0, picker.between(1, 4));
  const operations = names.flatMap((name) => {
    const claims = sides.map((side) =>
      generateRegistration(picker, shape, name, side, [atMs + 50, healedAtMs - 50]),
    );
    // Sometimes all sides register at the same time, so that the timestamps tie.
    return picker.withProbability(0.3)
      ? claims.map((claim) => ({ ...claim, atMs: claims[0]?.atMs ?? atMs }))
      : claims;
  });
  const faults = picker.withProbability(0.5)
    ? [cut, ...generateFaultsAfterHeal(picker, shape, healedAtMs)]
    : [cut];
  return { operations, faults };
}

function generateRegistration(
  picker: RandomPicker,
  { nodes, processes }: ClusterSizeAndDuration,
  name: string,
  side: readonly number[],
  within: readonly [number, number],
): Operation {
  const there = side.filter((nodeIndex) => nodeIndex < nodes);
  const node = picker.pick(there);
  const owner = picker.withProbability(0.7) ? node : picker.pick(there);
  const process = picker.between(0, processes - 1);
  return { kind: "register", atMs: picker.between(...within), node, name, owner, process };
}

/** Generates faults that hit nodes while they resolve clashes after a partition. */
function generateFaultsAfterHeal(
  picker: RandomPicker,
  shape: ClusterSizeAndDuration,
  healedAtMs: number,
): Fault[] {
  return Array.from({ length: picker.between(1, 3) }, () =>
    generateFaultAfterHeal(picker, shape, healedAtMs),
  );
}

function generateFaultAfterHeal(
  picker: RandomPicker,
  { nodes, restAtMs }: ClusterSizeAndDuration,
  healedAtMs: number,
): Fault {
  const atMs = healedAtMs + picker.between(0, CONFLICT_RESOLUTION_PERIOD_MS);
  const node = picker.between(0, nodes - 1);
  const forMs = Math.min(restAtMs - atMs, picker.between(200, 4_000));
  const link = { from: node, to: (node + 1) % nodes };
  switch (picker.pick(["crash", "pause", "deaf", "disconnect", "clog"] as const)) {
    case "crash":
      return { kind: "crash", atMs, node };
    case "pause":
      return { kind: "pause", atMs, forMs, node };
    case "deaf":
      return { kind: "deaf", atMs, forMs, ...link };
    case "clog":
      return { kind: "clog", atMs, forMs, ...link, byMs: picker.between(50, 1_000) };
    case "disconnect":
      return {
        kind: "disconnect",
        atMs,
        forMs,
        node,
        noticeMs: picker.withProbability(0.5) ? 0 : picker.between(1, 500),
      };
  }
}

/**
 * A node joins or leaves while one link is slow, and two nodes race for the same names. The first node's claim or write
 * is then still in flight when the new arbiter gets the second claim.
 */
export function generateSlowLinkRaces(
  picker: RandomPicker,
  moves: readonly Fault[],
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): { readonly operations: Operation[]; readonly faults: Fault[] } {
  const operations: Operation[] = [];
  const faults: Fault[] = [];
  for (const [index, move] of moves.entries()) {
    if ((move.kind !== "restart" && move.kind !== "depart") || picker.withProbability(0.3)) continue;
    const from = picker.between(0, nodes - 1);
    const to = (from + picker.between(1, nodes - 1)) % nodes;
    const slowAtMs = Math.max(0, move.atMs - picker.between(30, 60));
    const forMs = Math.min(restAtMs - slowAtMs, picker.between(150, 500));
    faults.push({
      kind: "clog",
      atMs: slowAtMs,
      forMs,
      from,
      to,
      byMs: picker.between(30, MAX_LINK_DELAY_MS),
    });
    for (let name = picker.between(4, 10); name > 0; name -= 1) {
      const other = (from + picker.between(1, nodes - 1)) % nodes;
      const atMs = Math.min(restAtMs, move.atMs + picker.between(-25, 40));
      const laterMs = Math.min(restAtMs, atMs + picker.between(0, 80));
      const process = picker.between(0, processes - 1);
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
): { readonly operations: Operation[]; readonly faults: Fault[] } {
  if (nodes < 3 || !picker.withProbability(0.1)) return { operations: [], faults: [] };
  const first = picker.between(0, nodes - 1);
  const second = (first + picker.between(1, nodes - 1)) % nodes;
  const atMs = picker.between(600, restAtMs - 6_000);
  const operations = Array.from({ length: picker.between(3, 8) }, (_, index): Operation[] => {
    const common = { name: `w${index}`, process: picker.between(0, processes - 1) } as const;
    const laterMs = atMs + picker.between(slowestMs, slowestMs + 300);
    return [
      { kind: "register", atMs, node: first, owner: first, ...common },
      { kind: "takeover", atMs: laterMs, node: second, owner: second, ...common },
    ];
  }).flat();
  const pausedAtMs = atMs + picker.fraction() * slowestMs;
  return {
    operations,
    faults: [
      { kind: "pause", atMs: pausedAtMs, forMs: picker.between(3_000, 6_000), node: first },
      { kind: "crash", atMs: atMs + slowestMs + picker.between(300, 900), node: second },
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
): { readonly operations: Operation[]; readonly faults: Fault[] } {
  if (!picker.withProbability(0.1)) return { operations: [], faults: [] };
  const owner = picker.between(0, nodes - 1);
  const node = (owner + picker.between(1, nodes - 1)) % nodes;
  const atMs = picker.between(600, restAtMs - 11_000);
  const operations = Array.from({ length: picker.between(1, 3) }, (_, index): Operation[] => {
    const common = {
      kind: "register",
      name: `u${index}`,
      owner,
      process: picker.between(0, processes - 1),
    } as const;
    return [
      { ...common, atMs: atMs + 20, node },
      { ...common, atMs: atMs + picker.between(500, 5_000), node: owner },
    ];
  }).flat();
  return {
    operations,
    faults: [{ kind: "deaf", atMs, forMs: picker.between(8_500, 10_500), from: owner, to: node }],
  };
}

/**
 * A link briefly drops messages just as its sender registers a name, and the receiver then registers the same name.
 * This must not cause a clash. These plans have no other disruptive faults.
 */
export function generateBriefMessageLosses(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): { readonly operations: Operation[]; readonly faults: Fault[] } | undefined {
  if (!picker.withProbability(0.15)) return undefined;
  const briefLosses = Array.from({ length: picker.between(1, 2) }, (_, index) => {
    const from = picker.between(0, nodes - 1);
    const to = (from + picker.between(1, nodes - 1)) % nodes;
    const atMs = picker.between(1_000, restAtMs - 3_000);
    const forMs = picker.between(50, 1_000);
    const operations = Array.from({ length: picker.between(1, 4) }, (_, name): Operation[] => {
      const claim = (owner: number, laterMs: number): Operation => ({
        kind: "register",
        atMs: atMs + laterMs,
        node: owner,
        name: `h${index}.${name}`,
        owner,
        process: picker.between(0, processes - 1),
      });
      return [claim(from, picker.between(0, 30)), claim(to, picker.between(30, forMs))];
    });
    return { operations: operations.flat(), fault: { kind: "deaf", atMs, forMs, from, to } as const };
  });
  return {
    operations: briefLosses.flatMap(({ operations }) => operations),
    faults: briefLosses.map(({ fault }) => fault),
  };
}

/** The longest total message loss that neither gets a node declared down nor makes an arbiter time out. */
export const MAX_TOLERATED_MESSAGE_LOSS_DURATION_MS = 2_000;

/**
 * A node is granted names, but its broadcast of the registrations is lost. Other nodes then request the same names,
 * while neither they nor the arbiter know of the holder.
 */
export function generateLostRegistrations(
  picker: RandomPicker,
  briefLosses: readonly Fault[],
  { nodes, processes, restAtMs, slowestMs }: ClusterSizeAndDuration & { readonly slowestMs: number },
): { readonly operations: Operation[]; readonly faults: Fault[] } {
  const lostMs = briefLosses.reduce((sum, fault) => sum + (fault.kind === "deaf" ? fault.forMs : 0), 0);
  const forMs = Math.min(200, Math.floor((MAX_TOLERATED_MESSAGE_LOSS_DURATION_MS - lostMs) / (nodes - 1)));
  if (briefLosses.length === 0 || nodes < 3 || forMs < 50) return { operations: [], faults: [] };
  const from = picker.between(0, nodes - 1);
  const others = Array.from({ length: nodes - 1 }, (_, index) => (from + index + 1) % nodes);
  const atMs = picker.between(1_000, restAtMs - 3_000);
  const operations = Array.from({ length: picker.between(4, 8) }, (_, name): Operation[] => {
    const claim = (owner: number, claimedAtMs: number): Operation => ({
      ...{ kind: "register", atMs: claimedAtMs, node: owner, name: `n${name}`, owner },
      process: picker.between(0, processes - 1),
    });
    const asked = claim(from, atMs - picker.between(0, slowestMs));
    return [asked, claim(picker.pick(others), atMs + forMs + picker.between(0, 100))];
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
): { readonly operations: Operation[]; readonly faults: Fault[] } {
  if (restAtMs < 6_000 || !picker.withProbability(0.2)) return { operations: [], faults: [] };
  const from = picker.between(0, nodes - 1);
  const newcomer = nodes + picker.between(0, 2);
  const atMs = picker.between(1_000, restAtMs - 3_000);
  const forMs = picker.between(300, 2_500);
  const share = picker.pick([0.1, 0.3, 0.5]);
  const process = picker.between(0, processes - 1);
  return {
    operations: [{ kind: "crowd", atMs: atMs - 400, node: from, process, groups: picker.between(5, 30) }],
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
export function generateQueuedNameTakeovers(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): Operation[] {
  if (processes < 2 || picker.withProbability(0.4)) return [];
  const atMs = picker.between(600, restAtMs - 200);
  const node = picker.between(0, nodes - 1);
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
): Operation[] {
  if (!picker.withProbability(0.01)) return [];
  const atMs = picker.between(400, Math.floor(restAtMs / 2));
  return [
    {
      kind: "crowd",
      atMs,
      node: picker.between(0, nodes - 1),
      process: 0,
      groups: picker.between(1_050, 2_100),
    },
  ];
}

/**
 * Adds variants to group operations: several processes or duplicates in one call, a rejoin without metadata, and
 * metadata updates.
 */
export function addGroupOperationVariants(
  picker: RandomPicker,
  operations: readonly Operation[],
  { processes, restAtMs }: ClusterSizeAndDuration,
): Operation[] {
  return operations.flatMap((operation): Operation[] => {
    if (operation.kind !== "join" && operation.kind !== "leave") return [operation];
    const several = picker.withProbability(0.35)
      ? Array.from({ length: picker.between(1, 2) }, () => picker.between(0, processes - 1))
      : undefined;
    const omitsMeta = picker.withProbability(0.3);
    const isUpdated = picker.withProbability(0.4);
    const laterMs = operation.atMs + picker.between(1, 2_000);
    const meta = picker.between(4, 9);
    const varied: Operation =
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
export function addProcessMonitorVariants(
  picker: RandomPicker,
  operations: readonly Operation[],
  faults: readonly Fault[],
): Operation[] {
  const lost = faults.filter((fault) => fault.kind === "deaf" || fault.kind === "disconnect");
  return operations.map((operation): Operation => {
    if (operation.kind === "monitor") {
      const varied = { ...operation, former: picker.withProbability(0.25) };
      const fault = lost.find(({ atMs }) => atMs > operation.atMs);
      return fault === undefined || picker.withProbability(0.3)
        ? varied
        : { ...varied, ...cancelMonitorDuringMessageLoss(picker, varied, fault) };
    }
    if (operation.kind !== "monitorNode" || picker.withProbability(0.5)) return operation;
    return { ...operation, forMs: picker.between(1, 5_000) };
  });
}

/** Times a monitor's cancellation so that the fault drops its message. */
function cancelMonitorDuringMessageLoss(
  picker: RandomPicker,
  { atMs, owner }: { readonly atMs: number; readonly owner: number },
  fault: Extract<Fault, { kind: "deaf" | "disconnect" }>,
) {
  const forMs = fault.atMs - atMs + picker.between(1, Math.max(1, fault.forMs - 1));
  return fault.kind === "deaf"
    ? { forMs, node: fault.from, owner: fault.to }
    : { forMs, node: fault.node, owner };
}

/** All nodes join one group that is too large to be stored as a plain list. Some members then leave one by one. */
export function generateLargeGroup(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: ClusterSizeAndDuration,
): Operation[] {
  const group = "all";
  const isLarge = nodes * processes > 8;
  if (!isLarge || !picker.withProbability(0.35)) return [];
  const fromMs = picker.between(350, restAtMs - 1_000);
  const allProcesses = Array.from({ length: processes }, (_, process) => process);
  const joins = Array.from({ length: nodes }, (_, node): Operation => {
    const atMs = fromMs + picker.between(0, 400);
    return { kind: "join", atMs, node, group, process: picker.between(0, processes - 1), with: allProcesses };
  });
  const leaves = Array.from({ length: picker.between(2, 2 * nodes) }, (): Operation => {
    const atMs = fromMs + picker.between(400, 1_000);
    const node = picker.between(0, nodes - 1);
    return { kind: "leave", atMs, node, group, process: picker.between(0, processes - 1) };
  });
  return [...joins, ...leaves];
}
