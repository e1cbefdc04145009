import { z } from "zod";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { detectionMs, LOSS_RANGE_MS, longestJobMs, MAX_JOB_MS } from "../checking/busy-bounds.ts";
import { JOB_POSITIONS } from "../cluster/busy-process-clock.ts";
import { LIVENESS_WORKLOAD, parsePlanForWorkload } from "../plans/base-plan.ts";
import { compareByTime } from "../plans/generate.ts";
import { jobSchemaFields } from "../plans/plan-fields.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import type { ShrinkSteps } from "../runner/shrink.ts";

/** The node that may be killed, frozen or drained. Operations run between the nodes before it. */
export const PEER = 3;
export const NODE_COUNT = PEER + 1;
/** By this time, the nodes know each other, and create their names, singletons and the targets of operations. */
export const SETUP_AT_MS = 1_500;
const FIRST_FAULT_AT_MS = 6_000;
/** `disconnectGraceMs`, less the longest job that is not a stall, and the delay of a frame. */
const MAX_RECONNECT_MS = 500;

const COMMANDS = ["register", "reregister", "transfer", "update", "unregister", "join", "leave"] as const;
const STRICT = ["strictRegister", "lookup", "lock", "contendedLock"] as const;
const MESSAGES = ["send", "publish", "broadcast"] as const;
export const CALLS = [
  ...["call", "strictCall", "singletonCall", "serviceCall", "read", "stream"],
  ...["objectCall", "strictObjectCall"],
] as const;
const OTHERS = ["monitor", "settled", "cancel", "objectWatch"] as const;
const KINDS = [...COMMANDS, ...STRICT, ...MESSAGES, ...CALLS, ...OTHERS] as const;

const milliseconds = z.number().min(0);
const afterSetup = z.number().min(FIRST_FAULT_AT_MS - 1_000);
const survivor = z.int().min(0).lt(PEER);

/** `node` starts `count` operations on node `to`, one every `everyMs`. */
const trafficSchema = z.object({
  kind: z.enum(KINDS),
  atMs: afterSetup,
  node: survivor,
  to: survivor,
  count: z.int().min(1),
  everyMs: milliseconds,
  /** How many others want a contended lock, on `to` and on the third node. Default 1. */
  rivals: z.int().min(1).optional(),
  /** A long timeout is longer than any bound, so that it never ends an operation in time. */
  timeout: z.enum(["default", "long", "none"]),
});
export type Traffic = z.infer<typeof trafficSchema>;

/** The node runs one synchronous job in each turn of its event loop. */
const busySchema = z.object({
  kind: z.literal("busy"),
  atMs: afterSetup,
  forMs: milliseconds,
  node: z.int().min(0).max(PEER),
  ...jobSchemaFields,
  /** If set, a handler runs the jobs, wherever that is in a turn. Another node keeps this many calls to it pending. */
  callers: z.int().min(1).optional(),
  /** If set, the jobs take these times in turn, and `jobMs` is only their limit. */
  mixMs: z.array(z.number().min(1)).min(1).optional(),
});
export type Busy = z.infer<typeof busySchema>;

/** The frames from `node` to `to` vanish, and no connection drops. */
const lossSchema = z.object({
  kind: z.literal("loss"),
  atMs: afterSetup,
  forMs: milliseconds,
  node: survivor,
  to: survivor,
  isMutual: z.boolean(),
});
export type Loss = z.infer<typeof lossSchema>;

/** The node loses its connection to the bus, and is back within `disconnectGraceMs`. */
const reconnectSchema = z.object({
  kind: z.literal("reconnect"),
  atMs: afterSetup,
  forMs: milliseconds.max(MAX_RECONNECT_MS),
  node: z.int().min(0).max(PEER),
});
export type Reconnect = z.infer<typeof reconnectSchema>;

/** `PEER` goes, and never returns. */
const departureSchema = z.object({ kind: z.enum(["kill", "freeze", "drain"]), atMs: afterSetup });
export type Departure = z.infer<typeof departureSchema>;

const planSchema = z.object({
  format: z.literal(1),
  workload: z.literal(LIVENESS_WORKLOAD),
  seed: z.string(),
  delayMs: z.tuple([milliseconds, milliseconds]),
  /** How many turns of the event loop a request to the store needs, as one to a file does. Default 1. */
  storeTurns: z.int().min(1).optional(),
  restAtMs: milliseconds,
  operations: z.array(trafficSchema),
  faults: z.array(z.union([busySchema, lossSchema, reconnectSchema, departureSchema])),
});
export type LivenessTestPlan = z.infer<typeof planSchema>;

/** @throws SyntaxError if the text is not JSON; Error if it is not a valid liveness plan */
export function parseLivenessTestPlan(text: string): LivenessTestPlan {
  return parsePlanForWorkload(text, planSchema, LIVENESS_WORKLOAD);
}

export function generateLivenessTestPlan(seed: string): LivenessTestPlan {
  const picker = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const maxDelayMs = picker.pickOneOf([2, 10, 40]);
  const how = picker.pickOneOf([undefined, undefined, undefined, "kill", "freeze", "drain"] as const);
  const faults = picker.trueWithProbability(0.6) ? generateBusyNodes(picker, how) : [generateLoss(picker)];
  const operations = Array.from({ length: picker.integerBetween(6, 14) }, () =>
    generateTraffic(picker, picker.pickOneOf<Busy | Loss>(faults), maxDelayMs),
  );
  const departures = how === undefined ? [] : [{ kind: how, atMs: picker.pickOneOf(operations).atMs }];
  const variant = new RandomPicker(new SeededRandom(seed).fork("variant"));
  const storeTurns = variant.pickOneOf([1, 1, 3]);
  for (const each of operations)
    if (each.kind === "contendedLock") each.rivals = variant.pickOneOf([1, 2, 4]);
  const [first] = faults;
  if (
    first?.kind === "busy" &&
    faults.length === 1 &&
    first.node !== PEER &&
    variant.trueWithProbability(0.3)
  )
    faults[0] = {
      ...first,
      jobMs: first.jobMs > 1_500 ? MAX_JOB_MS : first.jobMs,
      callers: variant.integerBetween(1, 3),
    };
  // Rivals on two idle nodes, whose polls must leave the lock alone for two long jobs. Jobs in a handler have no fixed position.
  if (
    first?.kind === "busy" &&
    faults.length === 1 &&
    first.node !== PEER &&
    faults[0] === first &&
    first.position === "beforeEndOfTurn" &&
    first.jobMs > 2_000
  )
    operations.push({
      ...generateTraffic(variant, first, maxDelayMs),
      ...{
        kind: "contendedLock",
        node: first.node,
        to: otherNode(variant, first.node),
        count: 4,
        rivals: 2,
        timeout: "none",
      },
    });
  const mixer = new RandomPicker(new SeededRandom(seed).fork("mix"));
  const isMixed = first?.kind === "busy" && mixer.trueWithProbability(0.35);
  const busy = faults.filter((fault) => fault.kind === "busy");
  const allFaults = isMixed ? mixJobsAndFaults(mixer, busy, departures) : faults;
  return {
    format: 1,
    workload: LIVENESS_WORKLOAD,
    seed,
    delayMs: [0.2, maxDelayMs],
    // With a slow store, a drain takes twelve of its node's jobs or more, and the longest ones would exceed `DRAIN_MS`.
    storeTurns: busy.some(({ jobMs, node }) => node === PEER && jobMs > 2_000) ? 1 : storeTurns,
    restAtMs: Math.max(...faults.map(({ atMs, forMs }) => atMs + forMs)),
    operations: operations.sort(compareByTime),
    faults: [...allFaults, ...departures].sort(compareByTime),
  };
}

/** The nodes stay busy until the bound of the last operation has passed. */
function generateBusyNodes(picker: RandomPicker, departure: Departure["kind"] | undefined): Busy[] {
  const first = picker.integerBetween(0, PEER - 1);
  const nodes = picker.trueWithProbability(0.3) ? [first, otherNode(picker, first)] : [first];
  if (departure === "drain" && picker.trueWithProbability(0.5)) nodes[nodes.length - 1] = PEER;
  const jobs = nodes.map((node) => ({
    node,
    jobMs: picker.trueWithProbability(0.3)
      ? picker.integerOnLogScale(50, MAX_JOB_MS)
      : picker.pickOneOf([picker.integerBetween(300, MAX_JOB_MS), picker.integerBetween(1_500, MAX_JOB_MS)]),
  }));
  const forMs = 40_000 + 24 * Math.max(...jobs.map(({ jobMs }) => jobMs));
  return jobs.map((job) => ({
    kind: "busy",
    atMs: FIRST_FAULT_AT_MS + picker.integerBetween(0, 3_000),
    forMs,
    ...job,
    position: picker.pickOneOf(JOB_POSITIONS),
  }));
}

/** Equal jobs keep a node's probes, reads and ticks in one order. Mixed ones reach the others, also while a peer is away. */
function mixJobsAndFaults(
  picker: RandomPicker,
  busy: readonly Busy[],
  departures: readonly Departure[],
): (Busy | Loss | Reconnect)[] {
  const faults: (Busy | Loss | Reconnect)[] = busy.map((fault) => {
    const { jobMs } = fault;
    const shortMs = picker.integerOnLogScale(10, Math.min(jobMs, 200));
    const lengths = [shortMs, shortMs, shortMs, shortMs, jobMs];
    const next = () => picker.pickOneOf([...lengths, picker.integerOnLogScale(shortMs, jobMs)]);
    return { ...fault, mixMs: Array.from({ length: picker.integerBetween(5, 24) }, next) };
  });
  if (picker.trueWithProbability(0.3)) faults.push(generateLoss(picker));
  const noticedMs = detectionMs("freeze", longestJobMs(busy), LOSS_RANGE_MS[1]);
  const endMs = Math.min(...busy.map(({ atMs, forMs }) => atMs + forMs));
  // A busy node needs several jobs for its own reconnect, which is longer than `disconnectGraceMs`.
  const idle = [0, 1, 2, PEER].filter((index) => busy.every(({ node }) => node !== index));
  for (let atMs = 14_000; atMs < endMs; atMs += picker.integerBetween(3_000, 6_000)) {
    // After its own reconnect, a node gives each peer that it has not heard again `busGraceMs`.
    if (departures.some((each) => atMs > each.atMs - 4_000 && atMs < each.atMs + noticedMs)) continue;
    const forMs = picker.integerBetween(200, MAX_RECONNECT_MS);
    faults.push({ kind: "reconnect", atMs, forMs, node: picker.pickOneOf(idle) });
  }
  return faults;
}

function generateLoss(picker: RandomPicker): Loss {
  const node = picker.integerBetween(0, PEER - 1);
  return {
    kind: "loss",
    atMs: FIRST_FAULT_AT_MS + picker.integerBetween(0, 3_000),
    forMs: picker.randomMsInRange(LOSS_RANGE_MS),
    node,
    to: otherNode(picker, node),
    isMutual: picker.trueWithProbability(0.5),
  };
}

/** Operations go from or to a busy node, or across the loss, often just as it begins. */
function generateTraffic(picker: RandomPicker, fault: Busy | Loss, maxDelayMs: number): Traffic {
  const isLoss = fault.kind === "loss";
  const near = fault.node === PEER ? picker.integerBetween(0, PEER - 1) : fault.node;
  const far = isLoss ? fault.to : otherNode(picker, near);
  const spanMs = isLoss ? picker.pickOneOf([0, fault.forMs]) : 15_000;
  return {
    kind: picker.pickOneOf(picker.pickOneOf([KINDS, KINDS, isLoss ? CALLS : STRICT])),
    atMs: fault.atMs + picker.integerBetween(-3 * maxDelayMs, spanMs),
    ...(picker.trueWithProbability(0.6) ? { node: near, to: far } : { node: far, to: near }),
    count: picker.pickOneOf([1, 2, 4]),
    everyMs: picker.pickOneOf([maxDelayMs, 400, 1_500]),
    timeout: picker.pickOneOf(["default", "long", "none"] as const),
  };
}

function otherNode(picker: RandomPicker, node: number): number {
  return (node + picker.integerBetween(1, PEER - 1)) % PEER;
}

export const LIVENESS_SHRINK_STEPS: ShrinkSteps<LivenessTestPlan> = {
  wholePlanSimplifications: [],
  plansWithLowerNodeIndexes: () => [],
  shrinkFault: () => [],
  shrinkOperation: (each) => (each.count > 1 ? [{ ...each, count: each.count >> 1 }] : []),
};
