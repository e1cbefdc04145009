import { z } from "zod";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { parsePlanForWorkload, SENDS_WORKLOAD } from "../plans/base-plan.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import { type ShrinkStep, type ShrinkSteps, shorterVersionsOfFault } from "../runner/shrink.ts";

/** These lead to one process on node 1. */
const FIXED_ADDRESSES = ["pid", "name", "group", "topic", "busTopic"] as const;
const JOB_ADDRESSES = ["singleton", "strictSingleton", "familyJob"] as const;
const OBJECT_ADDRESSES = ["object", "memoryObject", "strictObject"] as const;
const MOVING_ADDRESSES = ["strictName", "service", ...JOB_ADDRESSES, ...OBJECT_ADDRESSES] as const;
export const ADDRESS_KINDS = [...FIXED_ADDRESSES, ...MOVING_ADDRESSES] as const;
export type AddressKind = (typeof ADDRESS_KINDS)[number];

export const isFixed = (kind: AddressKind): boolean => FIXED_ADDRESSES.some((each) => each === kind);
export const isJob = (kind: AddressKind): boolean => JOB_ADDRESSES.some((each) => each === kind);
export const isObject = (kind: AddressKind): boolean => OBJECT_ADDRESSES.some((each) => each === kind);
export const travelsAsCall = (kind: AddressKind): boolean => isObject(kind) || kind === "service";
export const isStrict = (kind: AddressKind): boolean => kind.startsWith("strict");

/** By this time, all nodes know the first receivers. */
const FIRST_SEND_AT_MS = 4_000;
const MAX_DURATION_MS = 60_000;
/** No backlog takes this long, so a drain with this deadline must not reach it. */
export const AMPLE_DEADLINE_MS = 3_600_000;
/** These keep a seed cheap: the most that one batch takes to handle or to transfer, and its largest size. */
const MAX_BATCH = { ms: 70_000, transferMs: 30_000, messages: 400, bytes: 3_000_000 } as const;
/** Heartbeats wait behind a message, so its transfer must take much less than `suspectAfterMs`. */
const MAX_MESSAGE = { transferMs: 200, bytes: 200_000 } as const;
const DURATIONS = ["handleMs", "startMs", "stopMs", "storeMs"] as const;
const EVENT_KINDS = ["drain", "stop", "leave", "join", "leaseOutage", "crash", "cut"] as const;

const milliseconds = z.number().min(0);
const count = z.int().min(1);
const nodeIndex = z.int().min(0);

/** `node` sends `count` messages, one every `everyMs`, and backs off when one is refused. */
const batchSchema = z.object({
  kind: z.literal("send"),
  atMs: milliseconds,
  node: nodeIndex,
  count,
  bytes: count,
  everyMs: milliseconds,
  /** How the node ends after the batch and `flushed()`. */
  endsWith: z.enum(["drain", "stop"]).optional(),
});
export type Batch = z.infer<typeof batchSchema>;

/** With `leave`, the node gives its receiver up, and offers another. `forMs` is a drain's deadline, or the length of an outage. */
const eventSchema = z.object({
  kind: z.enum(EVENT_KINDS),
  atMs: milliseconds,
  node: nodeIndex,
  /** If a node has held the name, the event hits the latest one instead of `node`. */
  ofHolder: z.boolean(),
  forMs: milliseconds,
});
export type SendFault = z.infer<typeof eventSchema>;

const planSchema = z.object({
  format: z.literal(1),
  workload: z.literal(SENDS_WORKLOAD),
  seed: z.string(),
  address: z.enum(ADDRESS_KINDS),
  /** Node 0 only sends. This many further nodes start with it, and offer a receiver. */
  hosts: count,
  /** The number of objects or jobs that share the messages. */
  keys: count,
  /** Of each instance of a service. */
  concurrency: count,
  handleMs: milliseconds,
  startMs: milliseconds,
  stopMs: milliseconds,
  storeMs: milliseconds,
  bytesPerSecond: count,
  limits: z.object({ mailbox: count, outboundBytes: count }),
  delayMs: z.tuple([milliseconds, milliseconds]),
  restAtMs: milliseconds,
  operations: z.array(batchSchema),
  faults: z.array(eventSchema),
});
export type SendTestPlan = z.infer<typeof planSchema>;

/** @throws SyntaxError if the text is not JSON; Error if it is not a valid sends plan */
export function parseSendTestPlan(text: string): SendTestPlan {
  return parsePlanForWorkload(text, planSchema, SENDS_WORKLOAD);
}

type ProgramShape = Omit<SendTestPlan, "format" | "workload" | "seed" | "restAtMs" | "operations" | "faults">;

/** Varies the program's times and sizes on a logarithmic scale. Only a tenth of the plans may have crashes and splits. */
export function generateSendTestPlan(seed: string): SendTestPlan {
  const picker = new RandomPicker(new SeededRandom(seed).fork("plan"));
  const program = generateProgram(picker);
  const { bytesPerSecond, handleMs, startMs, stopMs } = program;
  const isGraceful = picker.trueWithProbability(0.9);
  const first = generateBatch(picker, program, FIRST_SEND_AT_MS);
  const backlogMs = Math.ceil(first.count * Math.max(handleMs, (1_000 * first.bytes) / bytesPerSecond));
  const operations = [first];
  let atMs = FIRST_SEND_AT_MS + picker.pickOneOf([0, picker.integerBetween(0, backlogMs >> 1)]);
  const faults = Array.from({ length: picker.pickOneOf([0, 1, 1, 2, 2, 3]) }, () => {
    atMs += picker.integerOnLogScale(10, 10_000);
    // A batch comes just before or after the event, or while the next receiver starts.
    const nearMs = picker.integerOnLogScale(1, 10_000);
    const offsetMs = picker.pickOneOf([
      -nearMs,
      nearMs,
      isJob(program.address) ? stopMs + (startMs >> 1) : -1,
    ]);
    operations.push(generateBatch(picker, program, Math.max(FIRST_SEND_AT_MS, atMs + offsetMs)));
    return generateEvent(picker, program, atMs, isGraceful);
  });
  // Otherwise a job with a slow start would never move after it has started.
  const shiftMs = isJob(program.address) ? picker.pickOneOf([0, startMs, startMs]) : 0;
  for (const step of [...operations, ...faults]) step.atMs += shiftMs;
  return {
    format: 1,
    workload: SENDS_WORKLOAD,
    seed,
    ...program,
    restAtMs: Math.max(...[...operations, ...faults].map((step) => step.atMs)) + 1,
    operations: operations.sort((one, other) => one.atMs - other.atMs),
    faults,
  };
}

function generateProgram(picker: RandomPicker): ProgramShape {
  const address = picker.pickOneOf([...ADDRESS_KINDS, ...JOB_ADDRESSES, "strictName"] as const);
  const duration = (): number => picker.integerOnLogScale(1, MAX_DURATION_MS);
  return {
    address,
    hosts: isFixed(address) ? 1 : picker.pickOneOf([1, 2, 2, 2]),
    keys: isObject(address) || address === "familyJob" ? picker.integerOnLogScale(1, 6) : 1,
    concurrency: picker.integerOnLogScale(1, 10_000),
    ...{ handleMs: duration(), startMs: duration(), stopMs: duration(), storeMs: duration() },
    // Narrow links and small limits stand in for large backlogs, which would cost more processor time.
    bytesPerSecond: picker.integerOnLogScale(100_000, picker.pickOneOf([300_000, 100_000_000])),
    limits: {
      mailbox: picker.trueWithProbability(0.3) ? picker.integerOnLogScale(5, 100) : 10_000,
      outboundBytes: picker.pickOneOf([1, 64, 64]) * 2 ** 20,
    },
    delayMs: [0.2, picker.integerOnLogScale(1, 50)],
  };
}

function generateEvent(
  picker: RandomPicker,
  { address, hosts }: ProgramShape,
  atMs: number,
  isGraceful: boolean,
): SendFault {
  const kinds: SendFault["kind"][] = ["drain", "drain", "drain", "stop", "join"];
  if (!isFixed(address)) kinds.push("leave", "leave");
  // Other receivers end with their lease. A strict singleton starts again.
  if (address === "strictSingleton") kinds.push("leaseOutage", "leaseOutage");
  if (!isGraceful) kinds.push("crash", "crash", "cut", "cut");
  const kind = picker.pickOneOf(kinds);
  const deadlinesMs = [
    AMPLE_DEADLINE_MS,
    AMPLE_DEADLINE_MS,
    30_000,
    picker.integerOnLogScale(1, MAX_DURATION_MS),
  ];
  return {
    kind,
    atMs,
    node: picker.integerBetween(kind === "leave" ? 1 : 0, hosts),
    ofHolder: picker.trueWithProbability(0.6),
    forMs: kind === "drain" ? picker.pickOneOf(deadlinesMs) : picker.integerBetween(1, 10_000),
  };
}

function generateBatch(
  picker: RandomPicker,
  { address, bytesPerSecond, handleMs, hosts }: ProgramShape,
  atMs: number,
): Batch {
  const maxBytes = ({ bytes, transferMs }: typeof MAX_BATCH | typeof MAX_MESSAGE): number =>
    Math.min(bytes, (bytesPerSecond * transferMs) / 1_000);
  // The larger of two draws, because a small backlog meets no limit.
  const size = (max: number): number =>
    Math.max(picker.integerOnLogScale(1, Math.ceil(max)), picker.integerOnLogScale(1, Math.ceil(max)));
  const count = size(Math.min(MAX_BATCH.messages, MAX_BATCH.ms / handleMs));
  const largest = Math.floor(Math.min(maxBytes(MAX_MESSAGE), maxBytes(MAX_BATCH) / count));
  return {
    kind: "send",
    atMs,
    // On the subscriber's own node, a broadcast would be two messages: one is for the bus, whose subscribers it does not know.
    node: address === "busTopic" ? 0 : picker.pickOneOf([0, picker.integerBetween(0, hosts)]),
    count,
    bytes: picker.pickOneOf([size(largest), largest]),
    everyMs: picker.pickOneOf([0, 0, 0, picker.integerOnLogScale(1, Math.ceil(20_000 / count))]),
    ...(picker.trueWithProbability(0.15) && { endsWith: picker.pickOneOf(["drain", "stop"] as const) }),
  };
}

export const SEND_SHRINK_STEPS: ShrinkSteps<SendTestPlan> = {
  wholePlanSimplifications: [
    ...([...DURATIONS, "keys"] as const).map(
      (field): ShrinkStep<SendTestPlan> =>
        (plan) =>
          plan[field] > 1 ? { ...plan, [field]: 1 } : undefined,
    ),
    (plan) => (plan.bytesPerSecond < 1e9 ? { ...plan, bytesPerSecond: 1e9 } : undefined),
  ],
  plansWithLowerNodeIndexes: () => [],
  // A shorter deadline would make a drain harsher, not simpler.
  shrinkFault: (fault) =>
    fault.kind === "cut" || fault.kind === "leaseOutage" ? shorterVersionsOfFault(fault) : [],
  shrinkOperation: (batch) => [
    ...(batch.endsWith === undefined ? [] : [{ ...batch, endsWith: undefined }]),
    ...(batch.bytes > 1 ? [{ ...batch, bytes: 1 }] : []),
    ...(batch.count > 1 ? [1, batch.count >> 1].map((count) => ({ ...batch, count })) : []),
  ],
};
