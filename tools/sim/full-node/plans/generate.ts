import { SeededRandom } from "../../../../src/kernel/random.ts";
import { compareByTime, generateClusterTestPlan } from "../../plans/generate.ts";
import { type PlannedOperation, SUBSCRIBER_KINDS, type TestPlan } from "../../plans/plan.ts";
import type { PlannedFault } from "../../plans/plan-faults.ts";
import { planHasNoPartitions, planLosesNoMessages } from "../../plans/plan-predicates.ts";
import { RandomPicker } from "../../plans/random-picker.ts";
import { generateSplitBrain } from "../../plans/scenarios.ts";
import {
  CALL_TIMEOUT_CHOICES_MS,
  generateCallsWithTimeouts,
  generateCircularCalls,
  generateFastAndTimedOutCalls,
} from "./generate-calls.ts";
import { generateEdgeCaseOperations } from "./generate-edge-cases.ts";
import { generateMessagesDuringLosses } from "./generate-losses.ts";
import {
  generateRemoteNameTransfer,
  generateRepeatedNameRegistrations,
  generateScriptedScenario,
} from "./scenarios.ts";

/** The topics used for presence and pub/sub. Every node watches the presences of all of them. */
export const PUBSUB_TOPICS = ["room", "hall"] as const;

/** A name that is registered once, and whose metadata all nodes then update. */
export const CONCURRENTLY_UPDATED_NAME = "tally";

/** Small maximum frame sizes that an operator might configure on the bus. */
const SMALL_FRAME_LIMITS_BYTES = [4_096, 16_384, 65_536] as const;

/**
 * The longest gap between two changes of a name's holder. Chosen so that some requests overlap and others complete
 * first.
 */
const MAX_NAME_HANDOVER_GAP_MS = 300;

/**
 * Generates a plan for real nodes. It extends the machine tier's plan for the same seed. This tier runs a hundred times
 * fewer plans, so it makes its key cases frequent: name clashes, and names that change holder while processes send to
 * them.
 */
export function generateFullNodeTestPlan(seed: string): TestPlan {
  const plan = generateClusterTestPlan(seed);
  const random = new SeededRandom(seed).fork("shells");
  const pickerFor = (stream: string): RandomPicker => new RandomPicker(random.fork(stream));
  const hasCut = plan.faults.some(({ kind }) => kind === "cut");
  const mayPartition = !planHasNoPartitions(plan) && !hasCut;
  const longPause = mayPartition ? generateLongNodePause(pickerFor("sleeper"), plan) : undefined;
  const split =
    mayPartition && longPause === undefined ? generateSplitBrain(pickerFor("split"), plan) : longPause;
  const reregistrations = generateRepeatedNameRegistrations(
    pickerFor("again"),
    plan,
    split?.operations ?? [],
  );
  const presences = generatePresenceOperations(pickerFor("presences"), plan);
  const holderChanges = generateNameOwnerChanges(pickerFor("relays"), plan, plan.faults);
  const pubSub = generatePubSubOperations(pickerFor("talks"), plan);
  const timedCalls = generateCallsWithTimeouts(pickerFor("asks"), plan);
  const bulk = generateLargeMetadataWrites(pickerFor("bulk"), plan);
  const fragmentLoss = generateMessageFragmentLoss(pickerFor("torn"), plan);
  const rare = generateRareOperations(pickerFor("rare"), plan);
  const extraWatchers = generateExtraWatchers(pickerFor("onlookers"), plan);
  const updateRace = generateConcurrentMetadataUpdates(pickerFor("tally"), plan);
  const secondNamespaceOperations = generateNamespacedOperations(pickerFor("asides"), plan);
  const lossyWrites = generateWritesOnLossyLink(pickerFor("unheard"), plan);
  const joinThenSend = generateGroupJoinThenSend(pickerFor("news"), plan);
  const outage = generateBusOutage(pickerFor("outage"), plan);
  const thirdPartyTransfer = generateRemoteNameTransfer(pickerFor("third hand"), plan);
  const scenario = generateScriptedScenario(pickerFor("stories"), plan);
  const busy = pickerFor("busy");
  // Only one of these two workloads per plan, so that other calls are not blocked for too long.
  const busyCalls = busy.trueWithProbability(0.5)
    ? generateCircularCalls(busy, plan)
    : generateFastAndTimedOutCalls(busy, plan);
  const added = [
    ...[...(split?.operations ?? []), ...reregistrations, ...holderChanges, ...presences, ...pubSub],
    ...[...timedCalls, ...bulk.operations, ...fragmentLoss.operations, ...rare, ...extraWatchers],
    ...[...updateRace, ...secondNamespaceOperations, ...lossyWrites, ...joinThenSend, ...outage.operations],
    ...[...thirdPartyTransfer, ...busyCalls, ...scenario.operations],
    ...generateEdgeCaseOperations(random, plan),
    ...generateMessagesDuringLosses(pickerFor("losses"), plan, [
      ...plan.faults,
      ...(split?.faults ?? []),
      ...fragmentLoss.faults,
      ...outage.faults,
    ]),
  ];
  const watchPicker = pickerFor("looks");
  const nodeIndexes = Array.from({ length: plan.nodes + 3 }, (_, index) => index);
  const drains = pickerFor("drains");
  const frameBytes = fragmentLoss.frameBytes ?? bulk.frameBytes;
  return {
    ...plan,
    watchingOne: nodeIndexes.filter(() => watchPicker.trueWithProbability(0.4)),
    ...(frameBytes === undefined ? {} : { frameBytes }),
    operations: [...plan.operations, ...added].sort(compareByTime),
    faults: [
      ...[...plan.faults, ...(split?.faults ?? []), ...bulk.faults],
      ...[...fragmentLoss.faults, ...outage.faults, ...scenario.faults],
    ]
      .map((fault) =>
        fault.kind === "depart" && drains.trueWithProbability(0.5) ? { ...fault, drains: true } : fault,
      )
      .sort(compareByTime),
  };
}

/** A process joins a group and sends a message in the same turn. The receiver must already see the join. */
function generateGroupJoinThenSend(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  return Array.from({ length: picker.integerBetween(0, 4) }, (_, index): PlannedOperation[] => {
    const common = {
      atMs: picker.integerBetween(600, restAtMs),
      node: picker.integerBetween(0, nodes - 1),
      process: picker.integerBetween(0, processes - 1),
    };
    const to = {
      owner: picker.integerBetween(0, nodes - 1),
      process: picker.integerBetween(0, processes - 1),
    };
    return [
      { ...common, kind: "join", group: `news ${index}` },
      picker.trueWithProbability(0.5)
        ? { ...common, kind: "say", how: "send", to, times: 1 }
        : { ...common, kind: "publish", group: picker.pickOneOf(["g", "h"]), times: 1 },
    ];
  }).flat();
}

/** Pauses a node until it is declared down. When it resumes, it receives calls that have already failed. */
function generateLongNodePause(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Pick<TestPlan, "operations" | "faults"> | undefined {
  if (restAtMs < 12_000 || picker.trueWithProbability(0.8)) return undefined;
  const node = picker.integerBetween(0, nodes - 1);
  const forMs = picker.integerBetween(9_000, 10_500);
  const atMs = picker.integerBetween(700, restAtMs - forMs);
  const operations = Array.from({ length: picker.integerBetween(2, 5) }, () => ({
    kind: "ask" as const,
    atMs: atMs + picker.integerBetween(1, 2_000),
    node: (node + picker.integerBetween(1, nodes - 1)) % nodes,
    process: picker.integerBetween(0, processes - 1),
    to: { owner: node, process: picker.integerBetween(0, processes - 1) },
    withinMs: 20_000,
    by: "time" as const,
    holdMs: 0,
    answerBytes: 10,
    times: 1,
  }));
  return { operations, faults: [{ kind: "pause", atMs, forMs, node }] };
}

/**
 * In an otherwise fault-free plan, one node or all nodes lose the bus while processes keep sending. No message may be
 * lost.
 */
function generateBusOutage(picker: RandomPicker, plan: TestPlan): Pick<TestPlan, "operations" | "faults"> {
  if (!planLosesNoMessages(plan) || picker.trueWithProbability(0.6)) return { operations: [], faults: [] };
  const { nodes, processes, restAtMs } = plan;
  const node = picker.integerBetween(0, nodes - 1);
  const atMs = picker.integerBetween(700, restAtMs - 300);
  const forMs = Math.min(restAtMs - atMs, picker.pickOneOf([100, 600, 2_500]));
  const operations = Array.from({ length: picker.integerBetween(8, 24) }, (): PlannedOperation => {
    const common = {
      // Send half of the messages just before the outage, so that some are in flight when the connection drops.
      atMs: Math.min(
        restAtMs,
        atMs +
          (picker.trueWithProbability(0.5)
            ? picker.integerBetween(-40, 5)
            : picker.integerBetween(0, forMs + 60)),
      ),
      node,
      process: picker.integerBetween(0, processes - 1),
      times: picker.integerBetween(1, 3),
    };
    const to = {
      owner: picker.integerBetween(0, nodes - 1),
      process: picker.integerBetween(0, processes - 1),
    };
    if (picker.trueWithProbability(0.6)) return { ...common, kind: "say", how: "send", to };
    return { ...common, kind: "publish", group: picker.pickOneOf(["g", "h"]) };
  });
  // Call `flushed()` several times during the outage. Some of these calls have a short timeout.
  for (let count = 0; count < 4; count += 1)
    operations.push({
      kind: "await",
      atMs: atMs + picker.integerBetween(0, forMs / 2),
      what: "flushed",
      node,
    });
  if (picker.trueWithProbability(0.3))
    return {
      operations,
      faults: [{ kind: "busRestart", atMs, forMs, spreadMs: picker.integerBetween(0, 500) }],
    };
  const noticeMs = picker.trueWithProbability(0.4) ? 0 : picker.integerBetween(1, forMs);
  return { operations, faults: [{ kind: "disconnect", atMs, forMs, node, noticeMs }] };
}

/** Several nodes update the metadata of one name concurrently, so most of the updates conflict. */
function generateConcurrentMetadataUpdates(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (picker.trueWithProbability(0.6)) return [];
  const node = picker.integerBetween(0, nodes - 1);
  const process = picker.integerBetween(0, processes - 1);
  const atMs = picker.integerBetween(900, restAtMs);
  const updates = Array.from({ length: picker.integerBetween(3, 8) }, () => ({
    kind: "update" as const,
    atMs: Math.min(restAtMs, atMs + picker.integerBetween(0, 30)),
    node: picker.integerBetween(0, nodes - 1),
    name: CONCURRENTLY_UPDATED_NAME,
    meta: 0,
  }));
  return [
    { kind: "register", atMs: 450, node, name: CONCURRENTLY_UPDATED_NAME, owner: node, process },
    ...updates,
  ];
}

/** While a link drops frames, the sending node joins groups and calls `settled()`. */
function generateWritesOnLossyLink(
  picker: RandomPicker,
  { faults, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  return faults.flatMap((fault) => {
    if (fault.kind !== "deaf" || picker.trueWithProbability(0.3)) return [];
    const atMs = Math.min(restAtMs, fault.atMs + picker.integerBetween(0, fault.forMs));
    const common = { atMs, node: fault.from, process: picker.integerBetween(0, processes - 1) };
    return [
      { ...common, kind: "join" as const, group: picker.pickOneOf(["g", "h"]) },
      { ...common, kind: "aside" as const, as: "member" as const, of: picker.pickOneOf(["g", "h"]) },
      { kind: "await" as const, what: "settled" as const, node: fault.from, atMs },
    ];
  });
}

/** Processes register, join and exchange messages in a second scope, using names that the default scope also has. */
function generateNamespacedOperations(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (picker.trueWithProbability(0.5)) return [];
  const fromMs = picker.integerBetween(600, Math.max(600, restAtMs - 800));
  const common = (atMs: number) => ({
    kind: "aside" as const,
    atMs: Math.min(restAtMs, atMs),
    node: picker.integerBetween(0, nodes - 1),
    process: picker.integerBetween(0, processes - 1),
  });
  // The default scope also uses "x", but not "nook".
  const name = picker.pickOneOf(["x", "nook"]);
  const messaging = Array.from({ length: picker.integerBetween(3, 8) }, () => {
    const as = picker.pickOneOf(["speaker", "caller", "watcher"] as const);
    return { ...common(fromMs + picker.integerBetween(200, 800)), as, of: as === "caller" ? "g" : name };
  });
  return [
    { ...common(fromMs), as: "name", of: name },
    { ...common(fromMs), as: "member", of: "g" },
    { ...common(fromMs), as: "member", of: "g" },
    ...messaging,
  ];
}

/** Adds extra watchers to nodes that already have some. Most are temporary, and some read slowly. */
function generateExtraWatchers(picker: RandomPicker, { nodes, restAtMs }: TestPlan): PlannedOperation[] {
  return Array.from({ length: picker.integerBetween(0, 5) }, () => ({
    kind: "look",
    atMs: picker.integerBetween(400, restAtMs),
    node: picker.integerBetween(0, nodes - 1),
    one: picker.trueWithProbability(0.6),
    forMs: picker.trueWithProbability(0.3) ? 0 : picker.integerBetween(50, 4_000),
    paceMs: picker.pickOneOf([0, 0, 20]),
    by: picker.pickOneOf(["hand", "signal"] as const),
  }));
}

const RARE_OPERATION_KINDS = [
  "askAll",
  "await",
  "aside",
  "aside",
  "aside",
  "monitorHolder",
  "waitFor",
  "pick",
] as const;
const TEST_PROCESS_NAMES = ["x", "y", "z"];

/** Generates less common operations, so that every invariant is exercised. */
function generateRareOperations(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  return Array.from({ length: picker.integerBetween(0, 24) }, (): PlannedOperation => {
    const common = { atMs: picker.integerBetween(400, restAtMs), node: picker.integerBetween(0, nodes - 1) };
    const process = picker.integerBetween(0, processes - 1);
    const kind = picker.pickOneOf(RARE_OPERATION_KINDS);
    if (kind === "askAll") return { kind, ...common, process, group: picker.pickOneOf(["g", "h"]) };
    if (kind === "await")
      return { kind, ...common, what: picker.pickOneOf(["settled", "settled", "flushed"]) };
    if (kind === "monitorHolder") return { kind, ...common, name: picker.pickOneOf(TEST_PROCESS_NAMES) };
    if (kind === "waitFor")
      return {
        kind,
        ...common,
        name: picker.pickOneOf(TEST_PROCESS_NAMES),
        withinMs: picker.pickOneOf(CALL_TIMEOUT_CHOICES_MS),
      };
    if (kind === "pick") return { kind, ...common, group: picker.pickOneOf(["g", "h"]) };
    const as = picker.pickOneOf([
      "name",
      "name",
      "member",
      "member",
      "speaker",
      "caller",
      "watcher",
    ] as const);
    const of = picker.pickOneOf(as === "member" || as === "caller" ? ["g", "h"] : ["x", "y"]);
    return { kind, ...common, process, as, of };
  });
}

/** Generates entries with very large metadata, on a bus whose frame limit is small or shrinks during the run. */
function generateLargeMetadataWrites(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Pick<TestPlan, "frameBytes" | "operations" | "faults"> {
  if (picker.trueWithProbability(0.5)) return { operations: [], faults: [] };
  const operations = Array.from({ length: picker.integerBetween(1, 12) }, (): PlannedOperation => {
    const as = picker.pickOneOf(["name", "member"] as const);
    return {
      kind: "bulk",
      atMs: picker.integerBetween(400, restAtMs),
      node: picker.integerBetween(0, nodes - 1),
      process: picker.integerBetween(0, processes - 1),
      as,
      of: `bulk ${picker.integerBetween(0, 3)}`,
      bytes: picker.pickOneOf([1_000, 3_500, 5_000, 8_000, 70_000]),
    };
  });
  const atMs = picker.integerBetween(400, restAtMs);
  const bytes = picker.pickOneOf(SMALL_FRAME_LIMITS_BYTES);
  if (picker.trueWithProbability(0.5)) return { frameBytes: bytes, operations, faults: [] };
  return { operations, faults: [{ kind: "narrow", atMs, bytes }] };
}

/** Splits a large message into small frames and drops some of them, so that the whole message must be resent. */
function generateMessageFragmentLoss(
  picker: RandomPicker,
  plan: TestPlan,
): Pick<TestPlan, "frameBytes" | "operations" | "faults"> {
  if (planHasNoPartitions(plan) || picker.trueWithProbability(0.8)) return { operations: [], faults: [] };
  const { nodes, processes, restAtMs } = plan;
  const from = picker.integerBetween(0, nodes - 1);
  const to = (from + picker.integerBetween(1, nodes - 1)) % nodes;
  const atMs = picker.integerBetween(700, restAtMs - 600);
  const process = picker.integerBetween(0, processes - 1);
  return {
    frameBytes: 4_096,
    operations: [{ kind: "crowd", atMs, node: from, process, groups: picker.integerBetween(400, 700) }],
    faults: [{ kind: "deaf", atMs: atMs - 10, forMs: picker.integerBetween(20, 500), from, to, share: 0.3 }],
  };
}

/** Tracks, updates and untracks presences under a few keys, so that processes share keys and have several each. */
function generatePresenceOperations(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (picker.trueWithProbability(0.4)) return [];
  return Array.from(
    { length: picker.integerBetween(5, 40) },
    (): PlannedOperation => ({
      kind: "present",
      atMs: picker.integerBetween(400, restAtMs),
      node: picker.integerBetween(0, nodes + 1),
      process: picker.integerBetween(0, processes - 1),
      topic: picker.pickOneOf(PUBSUB_TOPICS),
      key: picker.pickOneOf(["ann", "bob", "cid"]),
      how: picker.pickOneOf(["track", "track", "update", "untrack"] as const),
      meta: picker.integerBetween(0, 1_000),
    }),
  );
}

/**
 * Subscribes and unsubscribes processes and listeners while others broadcast. Some bursts overflow a slow listener's
 * mailbox.
 */
export function generatePubSubOperations(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): PlannedOperation[] {
  if (picker.trueWithProbability(0.4)) return [];
  const common = (fromMs = 400) => ({
    atMs: picker.integerBetween(fromMs, restAtMs),
    node: picker.integerBetween(0, nodes + 1),
    process: picker.integerBetween(0, processes - 1),
    topic: picker.pickOneOf(PUBSUB_TOPICS),
  });
  const subscribes = Array.from({ length: picker.integerBetween(4, 20) }, () => ({
    kind: "subscribe" as const,
    ...common(),
    as: picker.pickOneOf(SUBSCRIBER_KINDS),
  }));
  const unsubscribes = subscribes
    .filter(() => picker.trueWithProbability(0.4))
    .map((subscribe) => ({
      ...subscribe,
      kind: "unsubscribe" as const,
      atMs: picker.integerBetween(subscribe.atMs, restAtMs),
      by: picker.pickOneOf(["hand", "signal"] as const),
    }));
  const broadcasts = Array.from({ length: picker.integerBetween(5, 40) }, () => {
    const how = picker.pickOneOf(["all", "all", "others", "local", "direct"] as const);
    const times = picker.trueWithProbability(0.2)
      ? picker.integerBetween(5, 12)
      : picker.integerBetween(1, 3);
    const to = how === "direct" ? { to: picker.integerBetween(0, nodes + 1) } : {};
    const exclusion =
      how === "others" && picker.trueWithProbability(0.5) ? { spares: "listener" as const } : {};
    return { kind: "broadcast" as const, ...common(), how, times, ...to, ...exclusion };
  });
  return [...subscribes, ...unsubscribes, ...broadcasts];
}

/** Passes a name from process to process by takeover and transfer. Half of the time, this overlaps with a fault. */
function generateNameOwnerChanges(
  picker: RandomPicker,
  plan: TestPlan,
  faults: readonly PlannedFault[],
): PlannedOperation[] {
  if (picker.trueWithProbability(0.3)) return [];
  return Array.from({ length: picker.integerBetween(1, 3) }, (_, index) => {
    const at =
      faults.length > 0 && picker.trueWithProbability(0.5)
        ? picker.pickOneOf(faults).atMs - MAX_NAME_HANDOVER_GAP_MS
        : undefined;
    const fromMs = at ?? picker.integerBetween(400, plan.restAtMs - 1_200);
    return generateNameHandoverChain(picker, plan, `relay ${index}`, Math.max(400, fromMs));
  }).flat();
}

function generateNameHandoverChain(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
  name: string,
  fromMs: number,
): PlannedOperation[] {
  const operations: PlannedOperation[] = [];
  let atMs = fromMs;
  const holder = () => ({
    owner: picker.integerBetween(0, nodes - 1),
    process: picker.integerBetween(0, processes - 1),
  });
  const requester = (owner: number): number =>
    picker.trueWithProbability(0.6) ? owner : picker.integerBetween(0, nodes - 1);
  for (let step = 0, steps = picker.integerBetween(3, 6); step < steps; step += 1) {
    const { owner, process } = holder();
    const kind = step === 0 ? "register" : picker.pickOneOf(["takeover", "transfer"] as const);
    operations.push({ kind, atMs, node: requester(owner), name, owner, process });
    const how = picker.pickOneOf(["send", "call"] as const);
    const sender = holder();
    operations.push({
      kind: "say",
      atMs: atMs + picker.integerBetween(0, MAX_NAME_HANDOVER_GAP_MS),
      node: sender.owner,
      process: sender.process,
      how,
      to: { name },
      times: picker.integerBetween(1, 4),
    });
    atMs += picker.integerBetween(0, MAX_NAME_HANDOVER_GAP_MS);
  }
  return operations.filter((operation) => operation.atMs <= restAtMs);
}
