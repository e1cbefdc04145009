import { SeededRandom } from "../../../src/kernel/random.ts";
import { compareByTime } from "../generate.ts";
import { maxLinkFaultMsWithoutNodeDown } from "../network-bounds.ts";
import type { Fault, Operation, TestPlan } from "../plan.ts";
import { RandomPicker } from "../random-picker.ts";
import { generateFullNodeTestPlan } from "./generate.ts";

type NetworkSettings = NonNullable<TestPlan["network"]>;

const LINK_DELAYS_MS = [2, 40, 150, 500, 1_000] as const;
/** 4 and 20 Mbit/s, or unlimited. */
const LINK_BANDWIDTH_CHOICES = [500_000, 2_500_000, undefined] as const;
/** The time that the first nodes get to meet, before the operations begin. */
const WARM_UP_PERIOD_MS = 8_000;
/** The time after the operations, in which links fail and a node joins. */
const LINK_FAULT_PERIOD_MS = 12_000;
const LARGE_REGISTRY_ENTRY_BYTES = 5_000;
/** Larger replies would need such a long allowance for queueing that the timing checks could never fail. */
const MAX_CALL_REPLY_BYTES = 3_000;

/** Generates a plan for real nodes on several bus servers, with high-latency or low-bandwidth links between them. */
export function generateNetworkTestPlan(seed: string): TestPlan {
  const { frameBytes: _, ...base } = generateFullNodeTestPlan(seed);
  const random = new SeededRandom(seed).fork("network plan");
  const picker = (part: string): RandomPicker => new RandomPicker(random.fork(part));
  const afterWarmUp = <T extends { readonly atMs: number }>(each: T): T => ({
    ...each,
    atMs: each.atMs + WARM_UP_PERIOD_MS,
  });
  const plan = {
    ...base,
    network: generateNetwork(picker("shape")),
    restAtMs: WARM_UP_PERIOD_MS + base.restAtMs + LINK_FAULT_PERIOD_MS,
  };
  // Most plans have no other faults, because those switch off many of the checks.
  const others = picker("others").withProbability(0.3)
    ? base.faults.filter(({ kind }) => kind !== "narrow")
    : [];
  const starts = generateLateNodeStarts(picker("starts"), plan);
  return {
    ...plan,
    nodes: plan.nodes - starts.length,
    operations: [...base.operations.map(withSmallCallReply), ...generateLargeRegistry(picker("table"))]
      .map(afterWarmUp)
      .sort(compareByTime),
    faults: [
      ...starts,
      ...others.map(afterWarmUp),
      ...generateLinkFaults(picker("link faults"), plan),
      ...generateLateJoiningNode(picker("newcomer"), plan),
    ].sort(compareByTime),
  };
}

function generateNetwork(picker: RandomPicker): NetworkSettings {
  const servers = picker.pick([1, 2, 2, 2, 3, 3]);
  const links: NetworkSettings["links"] = [];
  for (let right = 1; right < servers; right += 1) {
    for (let left = 0; left < right; left += 1) {
      const [delayMs, bytesPerSecond] = [picker.pick(LINK_DELAYS_MS), picker.pick(LINK_BANDWIDTH_CHOICES)];
      links.push({ between: [left, right], delayMs, ...(bytesPerSecond && { bytesPerSecond }) });
    }
  }
  const nodeBytesPerSecond =
    servers === 1 || picker.withProbability(0.3) ? picker.pick(LINK_BANDWIDTH_CHOICES) : undefined;
  return { servers, links, ...(nodeBytesPerSecond && { nodeBytesPerSecond }) };
}

/** In half of the plans, the first node runs before the others start. */
function generateLateNodeStarts(picker: RandomPicker, { nodes }: TestPlan): Fault[] {
  if (picker.withProbability(0.5)) return [];
  return Array.from({ length: nodes - 1 }, (_, index) => ({
    kind: "restart",
    atMs: picker.between(1_000, 2_000),
    node: index + 1,
  }));
}

/** Fills the first node's table, so that fetching it takes a while. */
function generateLargeRegistry(picker: RandomPicker): Operation[] {
  return Array.from({ length: picker.pick([0, 20, 100]) }, (_, index) => ({
    kind: "bulk",
    atMs: 10 * index,
    node: 0,
    process: 0,
    as: "member",
    of: `table ${index}`,
    bytes: LARGE_REGISTRY_ENTRY_BYTES,
  }));
}

function generateLinkFaults(
  picker: RandomPicker,
  plan: TestPlan & { readonly network: NetworkSettings },
): Fault[] {
  const { links } = plan.network;
  return Array.from({ length: links.length === 0 ? 0 : picker.pick([0, 1, 1, 2]) }, () => {
    const kind = picker.pick(["stall", "break"] as const);
    const longestMs = Math.floor(maxLinkFaultMsWithoutNodeDown(kind, plan));
    const forMs = picker.pick([
      picker.between(10, 1_000),
      picker.between(1_000, longestMs),
      longestMs,
      LINK_FAULT_PERIOD_MS,
    ]);
    const atMs = picker.between(WARM_UP_PERIOD_MS, plan.restAtMs - forMs);
    return { kind, atMs, forMs, link: picker.between(0, links.length - 1) };
  });
}

/** Starts one more node after the name and group tables have been filled. */
function generateLateJoiningNode(picker: RandomPicker, { nodes, restAtMs }: TestPlan): Fault[] {
  const atMs = picker.between(WARM_UP_PERIOD_MS + 1_000, restAtMs);
  // Lower node indexes are reserved for the nodes that other faults start.
  return [{ kind: "restart", atMs, node: nodes + picker.between(3, 5) }];
}

function withSmallCallReply(operation: Operation): Operation {
  if (operation.kind !== "ask") return operation;
  return { ...operation, answerBytes: Math.min(operation.answerBytes, MAX_CALL_REPLY_BYTES) };
}
