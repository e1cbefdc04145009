import { SeededRandom } from "../../../../src/kernel/random.ts";
import { maxSurvivableOutageMs } from "../../checking/network-bounds.ts";
import { compareByTime } from "../../plans/generate.ts";
import type { PlannedOperation, TestPlan } from "../../plans/plan.ts";
import type { PlannedFault } from "../../plans/plan-faults.ts";
import { RandomPicker } from "../../plans/random-picker.ts";
import { generateFullNodeTestPlan } from "./generate.ts";
import { generateMessagesDuringLosses } from "./generate-losses.ts";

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
    network: generateNetworkSettings(picker("shape")),
    restAtMs: WARM_UP_PERIOD_MS + base.restAtMs + LINK_FAULT_PERIOD_MS,
  };
  // Most plans have no other faults, because those switch off many of the checks.
  const others = picker("others").trueWithProbability(0.3)
    ? base.faults.filter(({ kind }) => kind !== "narrow")
    : [];
  const starts = generateStartsAfterFirstNode(picker("starts"), plan);
  const linkFaults = generateLinkFaults(picker("link faults"), plan);
  return {
    ...plan,
    nodes: plan.nodes - starts.length,
    operations: [...base.operations.map(limitCallReplySize), ...generateLargeRegistry(picker("table"))]
      .map(afterWarmUp)
      .concat(generateMessagesDuringLosses(picker("losses"), plan, linkFaults))
      .sort(compareByTime),
    faults: [
      ...starts,
      ...others.map(afterWarmUp),
      ...linkFaults,
      ...generateLateJoiningNode(picker("newcomer"), plan),
    ].sort(compareByTime),
  };
}

function generateNetworkSettings(picker: RandomPicker): NetworkSettings {
  const servers = picker.pickOneOf([1, 2, 2, 2, 3, 3]);
  const links: NetworkSettings["links"] = [];
  for (let right = 1; right < servers; right += 1) {
    for (let left = 0; left < right; left += 1) {
      const [delayMs, bytesPerSecond] = [
        picker.pickOneOf(LINK_DELAYS_MS),
        picker.pickOneOf(LINK_BANDWIDTH_CHOICES),
      ];
      links.push({ between: [left, right], delayMs, ...(bytesPerSecond && { bytesPerSecond }) });
    }
  }
  const nodeBytesPerSecond =
    servers === 1 || picker.trueWithProbability(0.3) ? picker.pickOneOf(LINK_BANDWIDTH_CHOICES) : undefined;
  return { servers, links, ...(nodeBytesPerSecond && { nodeBytesPerSecond }) };
}

/** In half of the plans, the first node runs before the others start. */
function generateStartsAfterFirstNode(picker: RandomPicker, { nodes }: TestPlan): PlannedFault[] {
  if (picker.trueWithProbability(0.5)) return [];
  return Array.from({ length: nodes - 1 }, (_, index) => ({
    kind: "restart",
    atMs: picker.integerBetween(1_000, 2_000),
    node: index + 1,
  }));
}

/** Fills the first node's table, so that fetching it takes a while. */
function generateLargeRegistry(picker: RandomPicker): PlannedOperation[] {
  return Array.from({ length: picker.pickOneOf([0, 20, 100]) }, (_, index) => ({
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
): PlannedFault[] {
  const { links } = plan.network;
  return Array.from({ length: links.length === 0 ? 0 : picker.pickOneOf([0, 1, 1, 2]) }, () => {
    const kind = picker.pickOneOf(["stall", "break"] as const);
    const longestMs = Math.floor(maxSurvivableOutageMs(kind, plan));
    const forMs = picker.pickOneOf([
      picker.integerBetween(10, 1_000),
      picker.integerBetween(1_000, longestMs),
      longestMs,
      LINK_FAULT_PERIOD_MS,
    ]);
    const atMs = picker.integerBetween(WARM_UP_PERIOD_MS, plan.restAtMs - forMs);
    return { kind, atMs, forMs, link: picker.integerBetween(0, links.length - 1) };
  });
}

/** Starts one more node after the name and group tables have been filled. */
function generateLateJoiningNode(picker: RandomPicker, { nodes, restAtMs }: TestPlan): PlannedFault[] {
  const atMs = picker.integerBetween(WARM_UP_PERIOD_MS + 1_000, restAtMs);
  // Lower node indexes are reserved for the nodes that other faults start.
  return [{ kind: "restart", atMs, node: nodes + picker.integerBetween(3, 5) }];
}

function limitCallReplySize(operation: PlannedOperation): PlannedOperation {
  if (operation.kind !== "ask") return operation;
  return { ...operation, answerBytes: Math.min(operation.answerBytes, MAX_CALL_REPLY_BYTES) };
}
