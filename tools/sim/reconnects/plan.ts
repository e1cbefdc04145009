import { z } from "zod";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { parsePlanForWorkload, RECONNECTS_WORKLOAD } from "../plans/base-plan.ts";
import { compareByTime } from "../plans/generate.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import { type ShrinkSteps, shorterVersionsOfFault } from "../runner/shrink.ts";

export const NODE_COUNT = 3;
/** By this time, the nodes know each other. They then create the names and processes that the operations use. */
export const SETUP_AT_MS = 1_500;
const FIRST_FAULT_AT_MS = 4_000;

const COMMANDS = ["update", "register", "reregister", "transfer", "transferToCaller", "unregister"] as const;
export const CALLS = ["call", "serviceCall", "read", "objectCall", "objectCallWithId"] as const;
export const MESSAGES = ["send", "broadcast"] as const;
const KINDS = [...COMMANDS, ...CALLS, ...MESSAGES] as const;

const milliseconds = z.number().min(0);
const nodeIndex = z.int().min(0).lt(NODE_COUNT);

/** `node` starts `count` batches of operations on node `to`, one batch every `everyMs`. */
const trafficSchema = z.object({
  kind: z.enum(KINDS),
  atMs: z.number().gt(SETUP_AT_MS),
  node: nodeIndex,
  to: nodeIndex,
  count: z.int().min(1),
  batchSize: z.int().min(1),
  everyMs: milliseconds,
  /** How long the handler of a call takes. */
  workMs: milliseconds,
});
export type Traffic = z.infer<typeof trafficSchema>;

/** The node loses its connection. It notices that after `noticeMs`, or when it reconnects. */
const disconnectSchema = z.object({
  kind: z.literal("disconnect"),
  atMs: milliseconds,
  forMs: milliseconds,
  node: nodeIndex,
  noticeMs: milliseconds,
});
export type Disconnect = z.infer<typeof disconnectSchema>;

const planSchema = z.object({
  format: z.literal(1),
  workload: z.literal(RECONNECTS_WORKLOAD),
  seed: z.string(),
  delayMs: z.tuple([milliseconds, milliseconds]),
  restAtMs: milliseconds,
  operations: z.array(trafficSchema),
  faults: z.array(disconnectSchema),
});
export type ReconnectTestPlan = z.infer<typeof planSchema>;

/** @throws SyntaxError if the text is not JSON; Error if it is not a valid reconnects plan */
export function parseReconnectTestPlan(text: string): ReconnectTestPlan {
  return parsePlanForWorkload(text, planSchema, RECONNECTS_WORKLOAD);
}

export function generateReconnectTestPlan(seed: string): ReconnectTestPlan {
  const picker = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const maxDelayMs = picker.pickOneOf([2, 10, 40]);
  const faults = generateDisconnects(picker, maxDelayMs);
  const operations = faults.flatMap((fault) =>
    Array.from({ length: picker.integerBetween(4, 10) }, () => generateTraffic(picker, fault, maxDelayMs)),
  );
  if (picker.trueWithProbability(0.15)) operations.push(generateBacklog(picker, picker.pickOneOf(faults)));
  return {
    format: 1,
    workload: RECONNECTS_WORKLOAD,
    seed,
    delayMs: [0.2, maxDelayMs],
    restAtMs: Math.max(...faults.map(({ atMs, forMs }) => atMs + forMs)) + 500,
    operations: operations.sort(compareByTime),
    faults,
  };
}

function generateDisconnects(picker: RandomPicker, maxDelayMs: number): Disconnect[] {
  const faults: Disconnect[] = [];
  let atMs = FIRST_FAULT_AT_MS + picker.integerBetween(0, 1_000);
  for (let left = picker.integerBetween(1, 3); left > 0; left -= 1) {
    const node = picker.integerBetween(0, NODE_COUNT - 1);
    const forMs = picker.integerBetween(20, picker.pickOneOf([600, 3_000, 3_000]));
    const noticeMs = picker.trueWithProbability(0.2) ? picker.integerBetween(1, forMs) : 0;
    const fault = { kind: "disconnect", atMs, forMs, node, noticeMs } as const;
    faults.push(fault);
    if (picker.trueWithProbability(0.15))
      faults.push({ ...fault, node: otherNode(picker, node), forMs: picker.integerBetween(1, forMs) });
    // Some disconnects interrupt the recovery from the previous one.
    atMs +=
      forMs + picker.randomMsInRange(picker.trueWithProbability(0.3) ? [1, 6 * maxDelayMs] : [3_000, 6_000]);
  }
  return faults;
}

/** Most operations are in flight when the connection drops. The others start while it is down, or as it returns. */
function generateTraffic(
  picker: RandomPicker,
  { atMs, forMs, node }: Disconnect,
  maxDelayMs: number,
): Traffic {
  const peer = otherNode(picker, node);
  const edgeMs = atMs + picker.pickOneOf([0, 0, 0, picker.integerBetween(0, forMs), forMs]);
  return {
    kind: picker.pickOneOf(KINDS),
    atMs: edgeMs - picker.integerBetween(0, 3 * maxDelayMs),
    ...(picker.trueWithProbability(0.65) ? { node, to: peer } : { node: peer, to: node }),
    count: picker.pickOneOf([1, 4, 8]),
    batchSize: 1,
    everyMs: maxDelayMs / 2,
    workMs: picker.pickOneOf([0, 0, 100, forMs + picker.integerBetween(0, 1_500)]),
  };
}

/** The disconnected node queues more messages than a mailbox holds. */
function generateBacklog(picker: RandomPicker, { atMs, forMs, node }: Disconnect): Traffic {
  const [kind, to] = [picker.pickOneOf(MESSAGES), otherNode(picker, node)];
  return { kind, atMs: atMs + 1, node, to, count: 40, batchSize: 300, everyMs: forMs / 50, workMs: 0 };
}

function otherNode(picker: RandomPicker, node: number): number {
  return (node + picker.integerBetween(1, NODE_COUNT - 1)) % NODE_COUNT;
}

export const RECONNECT_SHRINK_STEPS: ShrinkSteps<ReconnectTestPlan> = {
  wholePlanSimplifications: [],
  plansWithLowerNodeIndexes: () => [],
  shrinkFault: shorterVersionsOfFault,
  shrinkOperation: (each) =>
    each.count > 1 ? [1, each.count >> 1].map((count) => ({ ...each, count })) : [],
};
