import { SeededRandom } from "../../../src/kernel/random.ts";
import { compareByTime, generateClusterTestPlan } from "../generate.ts";
import { type Fault, type Operation, SUBSCRIBER_KINDS, type TestPlan } from "../plan.ts";
import { isLosslessPlan, isPartitionFreePlan } from "../plan-predicates.ts";
import { RandomPicker } from "../random-picker.ts";
import { generateSplitBrain } from "../scenarios.ts";
import {
  CALL_TIMEOUT_CHOICES_MS,
  generateCallCycle,
  generateCallsWithMixedDeadlines,
  generateCallsWithTimeouts,
} from "./generate-calls.ts";
import { generateOperationsForRarelyUsedOptions } from "./generate-rare-options.ts";
import { generateNameTransferByThirdParty, generateReregistrations, generateScenario } from "./scenarios.ts";

/** The topics used for presence and pub/sub. Every node watches the presences of all of them. */
export const PUBSUB_TOPICS = ["room", "hall"] as const;

/** A name that is registered once, and whose metadata all nodes then update. */
export const NAME_FOR_METADATA_UPDATES = "tally";

/** Small maximum frame sizes that an operator might configure on the bus. */
const SMALL_MAX_FRAME_SIZES_BYTES = [4_096, 16_384, 65_536] as const;

/**
 * The longest gap between two changes of a name's holder. Chosen so that some requests overlap and others complete
 * first.
 */
const MAX_TIME_BETWEEN_NAME_OWNER_CHANGES_MS = 300;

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
  const mayPartition = !isPartitionFreePlan(plan) && !hasCut;
  const longPause = mayPartition ? generateLongPause(pickerFor("sleeper"), plan) : undefined;
  const split =
    mayPartition && longPause === undefined ? generateSplitBrain(pickerFor("split"), plan) : longPause;
  const reregistrations = generateReregistrations(pickerFor("again"), plan, split?.operations ?? []);
  const presences = generatePresences(pickerFor("presences"), plan);
  const holderChanges = generateNameHolderChanges(pickerFor("relays"), plan, plan.faults);
  const pubSub = generatePubSub(pickerFor("talks"), plan);
  const timedCalls = generateCallsWithTimeouts(pickerFor("asks"), plan);
  const bulk = generateLargeMetadataWrites(pickerFor("bulk"), plan);
  const fragmentLoss = generateFragmentLoss(pickerFor("torn"), plan);
  const rare = generateRareOperations(pickerFor("rare"), plan);
  const extraWatchers = generateExtraWatchers(pickerFor("onlookers"), plan);
  const updateRace = generateConcurrentUpdates(pickerFor("tally"), plan);
  const secondNamespaceOperations = generateSecondNamespaceOperations(pickerFor("asides"), plan);
  const lossyWrites = generateWritesOnLossyLink(pickerFor("unheard"), plan);
  const joinThenSend = generateGroupJoinThenSend(pickerFor("news"), plan);
  const outage = generateBusOutage(pickerFor("outage"), plan);
  const thirdPartyTransfer = generateNameTransferByThirdParty(pickerFor("third hand"), plan);
  const scenario = generateScenario(pickerFor("stories"), plan);
  const busy = pickerFor("busy");
  // Only one of these two workloads per plan, so that other calls are not blocked for too long.
  const busyCalls = busy.withProbability(0.5)
    ? generateCallCycle(busy, plan)
    : generateCallsWithMixedDeadlines(busy, plan);
  const added = [
    ...[...(split?.operations ?? []), ...reregistrations, ...holderChanges, ...presences, ...pubSub],
    ...[
      ...timedCalls,
      ...bulk.operations,
      ...fragmentLoss.operations,
      ...rare,
      ...extraWatchers,
      ...updateRace,
      ...secondNamespaceOperations,
      ...lossyWrites,
    ],
    ...[
      ...joinThenSend,
      ...outage.operations,
      ...thirdPartyTransfer,
      ...busyCalls,
      ...scenario.operations,
      ...generateOperationsForRarelyUsedOptions(random, plan),
    ],
  ];
  const watchPicker = pickerFor("looks");
  const nodeIndexes = Array.from({ length: plan.nodes + 3 }, (_, index) => index);
  const drains = pickerFor("drains");
  const frameBytes = fragmentLoss.frameBytes ?? bulk.frameBytes;
  return {
    ...plan,
    watchingOne: nodeIndexes.filter(() => watchPicker.withProbability(0.4)),
    ...(frameBytes === undefined ? {} : { frameBytes }),
    operations: [...plan.operations, ...added].sort(compareByTime),
    faults: [
      ...[...plan.faults, ...(split?.faults ?? []), ...bulk.faults],
      ...[...fragmentLoss.faults, ...outage.faults, ...scenario.faults],
    ]
      .map((fault) =>
        fault.kind === "depart" && drains.withProbability(0.5) ? { ...fault, drains: true } : fault,
      )
      .sort(compareByTime),
  };
}

/** A process joins a group and sends a message in the same turn. The receiver must already see the join. */
function generateGroupJoinThenSend(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Operation[] {
  return Array.from({ length: picker.between(0, 4) }, (_, index): Operation[] => {
    const common = {
      atMs: picker.between(600, restAtMs),
      node: picker.between(0, nodes - 1),
      process: picker.between(0, processes - 1),
    };
    const to = { owner: picker.between(0, nodes - 1), process: picker.between(0, processes - 1) };
    return [
      { ...common, kind: "join", group: `news ${index}` },
      picker.withProbability(0.5)
        ? { ...common, kind: "say", how: "send", to, times: 1 }
        : { ...common, kind: "publish", group: picker.pick(["g", "h"]), times: 1 },
    ];
  }).flat();
}

/** Pauses a node until it is declared down. When it resumes, it receives calls that have already failed. */
function generateLongPause(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Pick<TestPlan, "operations" | "faults"> | undefined {
  if (restAtMs < 12_000 || picker.withProbability(0.8)) return undefined;
  const node = picker.between(0, nodes - 1);
  const forMs = picker.between(9_000, 10_500);
  const atMs = picker.between(700, restAtMs - forMs);
  const operations = Array.from({ length: picker.between(2, 5) }, () => ({
    kind: "ask" as const,
    atMs: atMs + picker.between(1, 2_000),
    node: (node + picker.between(1, nodes - 1)) % nodes,
    process: picker.between(0, processes - 1),
    to: { owner: node, process: picker.between(0, processes - 1) },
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
  if (!isLosslessPlan(plan) || picker.withProbability(0.6)) return { operations: [], faults: [] };
  const { nodes, processes, restAtMs } = plan;
  const node = picker.between(0, nodes - 1);
  const atMs = picker.between(700, restAtMs - 300);
  const forMs = Math.min(restAtMs - atMs, picker.pick([100, 600, 2_500]));
  const operations = Array.from({ length: picker.between(8, 24) }, (): Operation => {
    const common = {
      // Send half of the messages just before the outage, so that some are in flight when the connection drops.
      atMs: Math.min(
        restAtMs,
        atMs + (picker.withProbability(0.5) ? picker.between(-40, 5) : picker.between(0, forMs + 60)),
      ),
      node,
      process: picker.between(0, processes - 1),
      times: picker.between(1, 3),
    };
    const to = { owner: picker.between(0, nodes - 1), process: picker.between(0, processes - 1) };
    if (picker.withProbability(0.6)) return { ...common, kind: "say", how: "send", to };
    return { ...common, kind: "publish", group: picker.pick(["g", "h"]) };
  });
  // Call `flushed()` several times during the outage. Some of these calls have a short timeout.
  for (let count = 0; count < 4; count += 1)
    operations.push({ kind: "await", atMs: atMs + picker.between(0, forMs / 2), what: "flushed", node });
  if (picker.withProbability(0.3))
    return { operations, faults: [{ kind: "busRestart", atMs, forMs, spreadMs: picker.between(0, 500) }] };
  const noticeMs = picker.withProbability(0.4) ? 0 : picker.between(1, forMs);
  return { operations, faults: [{ kind: "disconnect", atMs, forMs, node, noticeMs }] };
}

/** Several nodes update the metadata of one name concurrently, so most of the updates conflict. */
function generateConcurrentUpdates(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Operation[] {
  if (picker.withProbability(0.6)) return [];
  const node = picker.between(0, nodes - 1);
  const process = picker.between(0, processes - 1);
  const atMs = picker.between(900, restAtMs);
  const updates = Array.from({ length: picker.between(3, 8) }, () => ({
    kind: "update" as const,
    atMs: Math.min(restAtMs, atMs + picker.between(0, 30)),
    node: picker.between(0, nodes - 1),
    name: NAME_FOR_METADATA_UPDATES,
    meta: 0,
  }));
  return [
    { kind: "register", atMs: 450, node, name: NAME_FOR_METADATA_UPDATES, owner: node, process },
    ...updates,
  ];
}

/** While a link drops frames, the sending node joins groups and calls `settled()`. */
function generateWritesOnLossyLink(
  picker: RandomPicker,
  { faults, processes, restAtMs }: TestPlan,
): Operation[] {
  return faults.flatMap((fault) => {
    if (fault.kind !== "deaf" || picker.withProbability(0.3)) return [];
    const atMs = Math.min(restAtMs, fault.atMs + picker.between(0, fault.forMs));
    const common = { atMs, node: fault.from, process: picker.between(0, processes - 1) };
    return [
      { ...common, kind: "join" as const, group: picker.pick(["g", "h"]) },
      { ...common, kind: "aside" as const, as: "member" as const, of: picker.pick(["g", "h"]) },
      { kind: "await" as const, what: "settled" as const, node: fault.from, atMs },
    ];
  });
}

/** Processes register, join and exchange messages in a second scope, using names that the default scope also has. */
function generateSecondNamespaceOperations(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Operation[] {
  if (picker.withProbability(0.5)) return [];
  const fromMs = picker.between(600, Math.max(600, restAtMs - 800));
  const common = (atMs: number) => ({
    kind: "aside" as const,
    atMs: Math.min(restAtMs, atMs),
    node: picker.between(0, nodes - 1),
    process: picker.between(0, processes - 1),
  });
  // The default scope also uses "x", but not "nook".
  const name = picker.pick(["x", "nook"]);
  const messaging = Array.from({ length: picker.between(3, 8) }, () => {
    const as = picker.pick(["speaker", "caller", "watcher"] as const);
    return { ...common(fromMs + picker.between(200, 800)), as, of: as === "caller" ? "g" : name };
  });
  return [
    { ...common(fromMs), as: "name", of: name },
    { ...common(fromMs), as: "member", of: "g" },
    { ...common(fromMs), as: "member", of: "g" },
    ...messaging,
  ];
}

/** Adds extra watchers to nodes that already have some. Most are temporary, and some read slowly. */
function generateExtraWatchers(picker: RandomPicker, { nodes, restAtMs }: TestPlan): Operation[] {
  return Array.from({ length: picker.between(0, 5) }, () => ({
    kind: "look",
    atMs: picker.between(400, restAtMs),
    node: picker.between(0, nodes - 1),
    one: picker.withProbability(0.6),
    forMs: picker.withProbability(0.3) ? 0 : picker.between(50, 4_000),
    paceMs: picker.pick([0, 0, 20]),
    by: picker.pick(["hand", "signal"] as const),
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
const GLOBAL_NAMES = ["x", "y", "z"];

/** Generates less common operations, so that every invariant is exercised. */
function generateRareOperations(picker: RandomPicker, { nodes, processes, restAtMs }: TestPlan): Operation[] {
  return Array.from({ length: picker.between(0, 24) }, (): Operation => {
    const common = { atMs: picker.between(400, restAtMs), node: picker.between(0, nodes - 1) };
    const process = picker.between(0, processes - 1);
    const kind = picker.pick(RARE_OPERATION_KINDS);
    if (kind === "askAll") return { kind, ...common, process, group: picker.pick(["g", "h"]) };
    if (kind === "await") return { kind, ...common, what: picker.pick(["settled", "settled", "flushed"]) };
    if (kind === "monitorHolder") return { kind, ...common, name: picker.pick(GLOBAL_NAMES) };
    if (kind === "waitFor")
      return {
        kind,
        ...common,
        name: picker.pick(GLOBAL_NAMES),
        withinMs: picker.pick(CALL_TIMEOUT_CHOICES_MS),
      };
    if (kind === "pick") return { kind, ...common, group: picker.pick(["g", "h"]) };
    const as = picker.pick(["name", "name", "member", "member", "speaker", "caller", "watcher"] as const);
    const of = picker.pick(as === "member" || as === "caller" ? ["g", "h"] : ["x", "y"]);
    return { kind, ...common, process, as, of };
  });
}

/** Generates entries with very large metadata, on a bus whose frame limit is small or shrinks during the run. */
function generateLargeMetadataWrites(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
): Pick<TestPlan, "frameBytes" | "operations" | "faults"> {
  if (picker.withProbability(0.5)) return { operations: [], faults: [] };
  const operations = Array.from({ length: picker.between(1, 12) }, (): Operation => {
    const as = picker.pick(["name", "member"] as const);
    return {
      kind: "bulk",
      atMs: picker.between(400, restAtMs),
      node: picker.between(0, nodes - 1),
      process: picker.between(0, processes - 1),
      as,
      of: `bulk ${picker.between(0, 3)}`,
      bytes: picker.pick([1_000, 3_500, 5_000, 8_000, 70_000]),
    };
  });
  const atMs = picker.between(400, restAtMs);
  const bytes = picker.pick(SMALL_MAX_FRAME_SIZES_BYTES);
  if (picker.withProbability(0.5)) return { frameBytes: bytes, operations, faults: [] };
  return { operations, faults: [{ kind: "narrow", atMs, bytes }] };
}

/** Splits a large message into small frames and drops some of them, so that the whole message must be resent. */
function generateFragmentLoss(
  picker: RandomPicker,
  plan: TestPlan,
): Pick<TestPlan, "frameBytes" | "operations" | "faults"> {
  if (isPartitionFreePlan(plan) || picker.withProbability(0.8)) return { operations: [], faults: [] };
  const { nodes, processes, restAtMs } = plan;
  const from = picker.between(0, nodes - 1);
  const to = (from + picker.between(1, nodes - 1)) % nodes;
  const atMs = picker.between(700, restAtMs - 600);
  const process = picker.between(0, processes - 1);
  return {
    frameBytes: 4_096,
    operations: [{ kind: "crowd", atMs, node: from, process, groups: picker.between(400, 700) }],
    faults: [{ kind: "deaf", atMs: atMs - 10, forMs: picker.between(20, 500), from, to, share: 0.3 }],
  };
}

/** Tracks, updates and untracks presences under a few keys, so that processes share keys and have several each. */
function generatePresences(picker: RandomPicker, { nodes, processes, restAtMs }: TestPlan): Operation[] {
  if (picker.withProbability(0.4)) return [];
  return Array.from(
    { length: picker.between(5, 40) },
    (): Operation => ({
      kind: "present",
      atMs: picker.between(400, restAtMs),
      node: picker.between(0, nodes + 1),
      process: picker.between(0, processes - 1),
      topic: picker.pick(PUBSUB_TOPICS),
      key: picker.pick(["ann", "bob", "cid"]),
      how: picker.pick(["track", "track", "update", "untrack"] as const),
      meta: picker.between(0, 1_000),
    }),
  );
}

/**
 * Subscribes and unsubscribes processes and listeners while others broadcast. Some bursts overflow a slow listener's
 * mailbox.
 */
function generatePubSub(picker: RandomPicker, { nodes, processes, restAtMs }: TestPlan): Operation[] {
  if (picker.withProbability(0.4)) return [];
  const common = (fromMs = 400) => ({
    atMs: picker.between(fromMs, restAtMs),
    node: picker.between(0, nodes + 1),
    process: picker.between(0, processes - 1),
    topic: picker.pick(PUBSUB_TOPICS),
  });
  const subscribes = Array.from({ length: picker.between(4, 20) }, () => ({
    kind: "subscribe" as const,
    ...common(),
    as: picker.pick(SUBSCRIBER_KINDS),
  }));
  const unsubscribes = subscribes
    .filter(() => picker.withProbability(0.4))
    .map((subscribe) => ({
      ...subscribe,
      kind: "unsubscribe" as const,
      atMs: picker.between(subscribe.atMs, restAtMs),
      by: picker.pick(["hand", "signal"] as const),
    }));
  const broadcasts = Array.from({ length: picker.between(5, 40) }, () => {
    const how = picker.pick(["all", "all", "others", "local", "direct"] as const);
    const times = picker.withProbability(0.2) ? picker.between(5, 12) : picker.between(1, 3);
    const to = how === "direct" ? { to: picker.between(0, nodes + 1) } : {};
    const exclusion = how === "others" && picker.withProbability(0.5) ? { spares: "listener" as const } : {};
    return { kind: "broadcast" as const, ...common(), how, times, ...to, ...exclusion };
  });
  return [...subscribes, ...unsubscribes, ...broadcasts];
}

/** Passes a name from process to process by takeover and transfer. Half of the time, this overlaps with a fault. */
function generateNameHolderChanges(
  picker: RandomPicker,
  plan: TestPlan,
  faults: readonly Fault[],
): Operation[] {
  if (picker.withProbability(0.3)) return [];
  return Array.from({ length: picker.between(1, 3) }, (_, index) => {
    const at =
      faults.length > 0 && picker.withProbability(0.5)
        ? picker.pick(faults).atMs - MAX_TIME_BETWEEN_NAME_OWNER_CHANGES_MS
        : undefined;
    const fromMs = at ?? picker.between(400, plan.restAtMs - 1_200);
    return generateSuccessiveNameHolders(picker, plan, `relay ${index}`, Math.max(400, fromMs));
  }).flat();
}

function generateSuccessiveNameHolders(
  picker: RandomPicker,
  { nodes, processes, restAtMs }: TestPlan,
  name: string,
  fromMs: number,
): Operation[] {
  const operations: Operation[] = [];
  let atMs = fromMs;
  const holder = () => ({ owner: picker.between(0, nodes - 1), process: picker.between(0, processes - 1) });
  const requester = (owner: number): number =>
    picker.withProbability(0.6) ? owner : picker.between(0, nodes - 1);
  for (let step = 0, steps = picker.between(3, 6); step < steps; step += 1) {
    const { owner, process } = holder();
    const kind = step === 0 ? "register" : picker.pick(["takeover", "transfer"] as const);
    operations.push({ kind, atMs, node: requester(owner), name, owner, process });
    const how = picker.pick(["send", "call"] as const);
    const sender = holder();
    operations.push({
      kind: "say",
      atMs: atMs + picker.between(0, MAX_TIME_BETWEEN_NAME_OWNER_CHANGES_MS),
      node: sender.owner,
      process: sender.process,
      how,
      to: { name },
      times: picker.between(1, 4),
    });
    atMs += picker.between(0, MAX_TIME_BETWEEN_NAME_OWNER_CHANGES_MS);
  }
  return operations.filter((operation) => operation.atMs <= restAtMs);
}
