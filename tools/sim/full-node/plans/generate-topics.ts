import { SeededRandom } from "../../../../src/kernel/random.ts";
import { compareByTime } from "../../plans/generate.ts";
import type { PlannedOperation, TestPlan } from "../../plans/plan.ts";
import type { PlannedFault } from "../../plans/plan-faults.ts";
import { RandomPicker } from "../../plans/random-picker.ts";
import { generateFullNodeTestPlan, generatePubSubOperations, PUBSUB_TOPICS } from "./generate.ts";
import { PRESENCE_TOPIC_WITHOUT_WATCHERS } from "./generate-edge-cases.ts";
import { generateNetworkTestPlan } from "./generate-network.ts";

/** Nodes hold these topics only while they track, watch or fetch them. Two cannot stand in a subject as they are. */
const PARTLY_HELD_TOPICS = [PRESENCE_TOPIC_WITHOUT_WATCHERS, "user.*", "café>"] as const;

const RANDOMLY_USED_TOPICS = [...PUBSUB_TOPICS, ...PARTLY_HELD_TOPICS] as const;

/** No random operation uses this topic, because any later change would reveal a lost one. */
const QUIET_TOPIC = "porch";

export const PRESENCE_TOPICS = [...RANDOMLY_USED_TOPICS, QUIET_TOPIC] as const;

/** The operations of the shell tier that share a queue, a limit or a process with topics. */
const RELATED_OPERATION_KINDS: ReadonlySet<PlannedOperation["kind"]> = new Set([
  ...(["present", "subscribe", "unsubscribe", "broadcast", "look"] as const),
  ...(["await", "exit", "say", "join", "publish", "useUp", "namesake"] as const),
]);

/** The scripted faults begin at this time, and their plans last until `SCRIPTED_REST_AT_MS`. */
const SCRIPTED_FAULT_AT_MS = 6_000;
const SCRIPTED_REST_AT_MS = 12_000;

/** Generates a plan of the shell or network tier with more topic and presence operations. Most plans have `routing: "bus"`. */
export function generateTopicTestPlan(seed: string): TestPlan {
  const random = new SeededRandom(seed).fork("topics plan");
  const picker = (part: string): RandomPicker => new RandomPicker(random.fork(part));
  const base = generateBasePlan(picker("base"), seed);
  const keepsAll = picker("others").trueWithProbability(0.15);
  return {
    ...base,
    routing: picker("routing").trueWithProbability(0.85) ? "bus" : "table",
    operations: [
      ...base.operations.filter(({ kind }) => keepsAll || RELATED_OPERATION_KINDS.has(kind)),
      ...generatePubSubOperations(picker("talks"), base),
      ...generateBroadcastsDuringFaults(picker("bursts"), base),
      ...generateLostChange(picker("lost change"), base),
      ...generatePresenceBursts(picker("presences"), base),
    ].sort(compareByTime),
  };
}

function generateBasePlan(picker: RandomPicker, seed: string): TestPlan {
  if (picker.trueWithProbability(0.15)) return generateNetworkTestPlan(seed);
  const plan = generateFullNodeTestPlan(seed);
  if (picker.trueWithProbability(0.5)) return plan;
  return {
    ...plan,
    restAtMs: SCRIPTED_REST_AT_MS,
    operations: plan.operations.filter(
      ({ atMs, kind }) => atMs <= SCRIPTED_REST_AT_MS && kind !== "namesake",
    ),
    faults: generateScriptedFaults(picker, plan),
  };
}

/** One fault at a time, because the tight bounds on repairs hold only if no second fault loses the repair. */
function generateScriptedFaults(picker: RandomPicker, { nodes }: TestPlan): PlannedFault[] {
  const atMs = SCRIPTED_FAULT_AT_MS;
  const from = picker.integerBetween(0, nodes - 1);
  const link = { kind: "deaf", from, to: (from + picker.integerBetween(1, nodes - 1)) % nodes } as const;
  const forMs = picker.pickOneOf([100, 700, 1_800, 3_500, 6_000]);
  const noticeMs = picker.pickOneOf([0, picker.integerBetween(0, forMs)]);
  return picker.pickOneOf<PlannedFault[]>([
    [{ ...link, atMs, forMs }],
    [{ ...link, atMs, forMs, share: 0.4 }],
    // Loses a change and both its repeats, but never enough heartbeats for a suspicion.
    [
      { ...link, atMs, forMs: 200 },
      { ...link, atMs: atMs + 1_000, forMs: 1_200 },
      { ...link, atMs: atMs + 4_000, forMs: 1_200 },
    ],
    [{ kind: "disconnect", atMs, forMs, node: from, noticeMs }],
    [{ kind: "busRestart", atMs, forMs, spreadMs: picker.pickOneOf([0, 30, 500]) }],
  ]);
}

/** The times at which faults begin or end, each with a node that the fault affects. */
function faultEdges(picker: RandomPicker, { faults, nodes }: TestPlan): { atMs: number; node: number }[] {
  return faults.flatMap((fault) => {
    const node =
      "node" in fault ? fault.node : "from" in fault ? fault.from : picker.integerBetween(0, nodes - 1);
    const times = "forMs" in fault ? [fault.atMs, fault.atMs + fault.forMs] : [fault.atMs];
    return times.map((atMs) => ({ atMs, node }));
  });
}

/** A node broadcasts just as its connection is lost or restored, to listeners that have long been subscribed. */
function generateBroadcastsDuringFaults(picker: RandomPicker, plan: TestPlan): PlannedOperation[] {
  if (picker.trueWithProbability(0.5)) return [];
  const { nodes, restAtMs } = plan;
  const common = { process: 0, topic: picker.pickOneOf(PUBSUB_TOPICS) };
  const listeners = Array.from(
    { length: nodes },
    (_, node): PlannedOperation => ({ kind: "subscribe", atMs: 600, node, ...common, as: "listener" }),
  );
  const broadcasts = faultEdges(picker, plan).flatMap(({ atMs, node }) =>
    Array.from({ length: 3 }, (): PlannedOperation => {
      const nearMs = Math.min(restAtMs, Math.max(0, atMs + picker.integerBetween(-20, 40)));
      return { kind: "broadcast", atMs: nearMs, node, ...common, how: "all", times: 2 };
    }),
  );
  return [...listeners, ...broadcasts];
}

/** A node changes a quiet topic just as its frames begin to be lost. Sometimes another change follows the loss. */
function generateLostChange(picker: RandomPicker, { faults, nodes, restAtMs }: TestPlan): PlannedOperation[] {
  const fault = faults.find((each) => each.kind === "deaf" || each.kind === "disconnect");
  if (fault === undefined) return [];
  const [node, watcher] =
    fault.kind === "deaf" ? [fault.from, fault.to] : [fault.node, (fault.node + 1) % nodes];
  // Processes of their own, because random operations untrack and end the others.
  const guest = { kind: "throng", node, topic: QUIET_TOPIC, processes: 1, bytes: 0 } as const;
  const operations: PlannedOperation[] = [
    { kind: "watchTopic", atMs: 600, node: watcher, topic: QUIET_TOPIC, forMs: 0 },
    { ...guest, atMs: 600, forMs: 0 },
    { ...guest, atMs: 600, forMs: Math.max(1, fault.atMs + 1 - 600) },
  ];
  if (picker.trueWithProbability(0.4))
    operations.push({ ...guest, atMs: fault.atMs + fault.forMs + 50, forMs: 0 });
  return operations.filter(({ atMs }) => atMs <= restAtMs);
}

/** Bursts of operations on one topic, half of them at the edge of a fault. Topics are often dropped and held again. */
function generatePresenceBursts(picker: RandomPicker, plan: TestPlan): PlannedOperation[] {
  const { nodes, processes, restAtMs } = plan;
  const edges = faultEdges(picker, plan);
  const anyNode = (): number => picker.integerBetween(0, nodes - 1);
  return Array.from({ length: picker.integerBetween(6, 16) }, () => {
    const center =
      edges.length > 0 && picker.trueWithProbability(0.5)
        ? picker.pickOneOf(edges)
        : { atMs: picker.integerBetween(400, restAtMs), node: picker.integerBetween(0, nodes + 1) };
    const topic = picker.pickOneOf([...PARTLY_HELD_TOPICS, ...RANDOMLY_USED_TOPICS]);
    const spreadMs = picker.pickOneOf([0, 10, 60, 600]);
    return Array.from({ length: picker.integerBetween(2, 7) }, () => {
      const atMs = center.atMs + picker.integerBetween(-spreadMs, spreadMs);
      return generatePresenceOperation(picker, processes, {
        atMs: Math.min(restAtMs, Math.max(0, atMs)),
        node: picker.trueWithProbability(0.5) ? center.node : anyNode(),
        topic,
      });
    }).flat();
  }).flat();
}

function generatePresenceOperation(
  picker: RandomPicker,
  processes: number,
  common: { readonly atMs: number; readonly node: number; readonly topic: string },
): PlannedOperation[] {
  const { atMs, node } = common;
  const forMs = picker.pickOneOf([1, 30, 500, 4_000, 0]);
  if (picker.trueWithProbability(0.01))
    return [{ kind: "throng", ...common, processes: 40, bytes: 2_000, forMs }];
  const present = {
    ...({ kind: "present", how: "track" } as const),
    ...common,
    process: picker.integerBetween(0, processes - 1),
    key: picker.pickOneOf(["ann", "bob"]),
    meta: picker.integerBetween(0, 1_000),
  };
  const untrack = { ...present, how: "untrackTopic" } as const;
  return picker.pickOneOf<PlannedOperation[]>([
    [present],
    [present, { kind: "await", atMs, node, what: "settled" }],
    [{ ...present, how: "update" }],
    [untrack],
    [untrack, present],
    [{ ...present, how: "untrackAll" }],
    [{ kind: "fetch", ...common }],
    [{ kind: "fetch", ...common }],
    [{ kind: "watchTopic", ...common, forMs }],
  ]);
}
